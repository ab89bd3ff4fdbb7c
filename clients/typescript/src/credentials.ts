import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";

import { InvalidArgumentError } from "./errors.js";
import type { Settings } from "./settings.js";

/** Enough for a bundle of all public CAs. */
const FILE_BYTES_MAX = 1 << 20;

export interface Credentials {
  tls?: SecureContext;
  accessToken?: string;
  /** The contents of all files. */
  text?: string;
}

/** Reads the files for TLS and the access token. Returns `previous` if they have not changed. */
export function readCredentials({ tls }: Settings, previous: Credentials = {}): Credentials {
  if (!tls) return previous;
  const { caFile, certFile, keyFile, accessTokenFile } = tls;
  const ca = readCertificates("caFile", caFile);
  const cert = certFile && readCertificates("certFile", certFile);
  const key = keyFile && readPem("keyFile", keyFile);
  if (keyFile && !key) throw new InvalidArgumentError("keyFile", "is empty");
  if (key && /BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4,ENCRYPTED/.test(key))
    throw new InvalidArgumentError("keyFile", 'contains an encrypted key; decrypt it with "openssl pkey"');
  const accessToken = accessTokenFile && readSmallFile("accessTokenFile", accessTokenFile);
  if (accessTokenFile && !/^[!-~]+$/.test(accessToken ?? ""))
    throw new InvalidArgumentError("accessTokenFile", "must contain one token and nothing else");
  const text = [ca, cert, key, accessToken].join("\0");
  if (text === previous.text) return previous;
  try {
    return { tls: createSecureContext({ ca, cert, key }), accessToken, text };
  } catch (error) {
    throw new InvalidArgumentError("keyFile", `must contain the key of the certificate (${(error as Error).message})`);
  }
}

function readCertificates(field: string, path: string): string {
  const pem = readPem(field, path);
  try {
    new X509Certificate(pem);
  } catch {
    throw new InvalidArgumentError(field, "must contain a certificate in PEM format");
  }
  return pem;
}

/** Node skips a block that does not start a line. Vault omits the last newline, and AWS adds a tab. */
function readPem(field: string, path: string): string {
  return readSmallFile(field, path).replace(/(^[ \t]|-----)[ \t]*(-----BEGIN )/gm, "$1\n$2");
}

/** Returns the text of a file, without whitespace at its ends, and without the byte order marks of a bundle's parts. */
function readSmallFile(field: string, path: string): string {
  try {
    const file = statSync(path);
    if (file.isFile() && file.size <= FILE_BYTES_MAX) return readFileSync(path, "utf8").replaceAll("\ufeff", "").trim();
  } catch (error) {
    // The message omits the path, because users may pass the secret itself by mistake.
    throw new InvalidArgumentError(field, `must name a readable file (${(error as NodeJS.ErrnoException).code})`);
  }
  throw new InvalidArgumentError(field, "must name a regular file of at most 1 MiB");
}

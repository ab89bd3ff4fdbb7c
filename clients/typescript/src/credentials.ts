import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { checkServerIdentity, createSecureContext, type SecureContext } from "node:tls";

import { credentials, type ChannelCredentials, type ChannelOptions } from "@grpc/grpc-js";

import { InvalidArgumentError } from "./errors.js";
import { readSmallFile, type TlsFiles } from "./settings.js";

/** Returns the credentials of the channel to `address`, and the options that they need. */
export function channelSecurity(address: string, files: TlsFiles | undefined): [ChannelCredentials, ChannelOptions] {
  if (!files) return [credentials.createInsecure(), {}];
  const host = address.replace(/^\[|\]?:\d+$/g, "");
  const tls = credentials.createFromSecureContext(load(files), {
    checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
  });
  // grpc-js always sends a server name, and Node objects to an IP address there (DEP0123). Nodes ignore the name, and
  // their certificate is still checked against the address.
  return [tls, isIP(host) ? { "grpc.ssl_target_name_override": "fencepost.invalid" } : {}];
}

function load({ caFile, certFile, keyFile }: TlsFiles): SecureContext {
  const ca = readCertificates("caFile", caFile);
  const cert = certFile && readCertificates("certFile", certFile);
  const key = keyFile && readSmallFile("keyFile", keyFile);
  if (keyFile && !key) throw new InvalidArgumentError("keyFile", "is empty");
  try {
    return createSecureContext({ ca, cert, key });
  } catch (error) {
    throw new InvalidArgumentError("keyFile", `must contain the key of the certificate (${(error as Error).message})`);
  }
}

function readCertificates(field: string, path: string): string {
  const pem = readSmallFile(field, path);
  try {
    new X509Certificate(pem);
  } catch {
    throw new InvalidArgumentError(field, "must contain a certificate in PEM format");
  }
  return pem;
}

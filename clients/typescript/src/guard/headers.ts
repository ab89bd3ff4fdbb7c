// The fencing token in HTTP headers.

import { InvalidArgumentError } from "../errors.js";
import { validName, validToken, type NameKind } from "../validate.js";

export const TOKEN = "x-fencing-token";
export const ISSUER = "x-fencing-issuer";
const RESOURCE = "x-resource-id";

/** A token, with the resource that it was issued for and the lock service that issued it. */
export interface Fence {
  readonly token: bigint;
  readonly resource: string;
  readonly issuer?: string | undefined;
}

/** Returns the headers that carry a token to a guarded service. */
export function fencingHeaders(fence: Fence): Record<string, string> {
  if (!fence) throw new InvalidArgumentError("fence", "must be an object with a token and a resource");
  const { token, resource, issuer } = fence;
  const headers = { [TOKEN]: String(validToken(token)), [RESOURCE]: encodeName("resource", resource) };
  return issuer === undefined ? headers : { ...headers, [ISSUER]: encodeName("issuer", issuer) };
}

/** Throws an `InvalidArgumentError` for a header that is missing, repeated or malformed. */
export function parseHeaders(headers: Record<string, string[] | undefined>): Fence {
  const single = (header: string) => {
    const [value, repeated] = headers[header] ?? [];
    if (value === undefined) throw new InvalidArgumentError(header, "is missing");
    if (repeated !== undefined) throw new InvalidArgumentError(header, "is there more than once");
    return value;
  };
  const digits = single(TOKEN);
  return {
    token: validToken(/^\d+$/.test(digits) ? BigInt(digits) : undefined, TOKEN),
    resource: decodeName("resource", RESOURCE, single(RESOURCE)),
    issuer: headers[ISSUER] && decodeName("issuer", ISSUER, single(ISSUER)),
  };
}

/** Encodes all but visible ASCII, and the characters that proxies may treat as syntax. */
function encodeName(kind: NameKind, name: string): string {
  return validName(kind, name).replace(/[^!-~]|[%,;"\\]/gu, encodeURIComponent);
}

function decodeName(kind: NameKind, header: string, value: string): string {
  if (/[^ -~]/.test(value)) throw new InvalidArgumentError(header, "is not visible ASCII: percent-encode the name");
  try {
    return validName(kind, decodeURIComponent(value), header);
  } catch (error) {
    throw error instanceof URIError ? new InvalidArgumentError(header, "is not percent-encoded UTF-8") : error;
  }
}

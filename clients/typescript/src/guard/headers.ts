// The fencing token in HTTP headers.

import type { IncomingMessage } from "node:http";

import { InvalidArgumentError } from "../errors.js";
import { withJson } from "../json.js";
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

/** Adapters and test clients fill in only `headers`, where Node joins repetitions. Real servers also have `rawHeaders`. */
export type HasHeaders = Pick<IncomingMessage, "headers"> & { rawHeaders?: readonly string[] };

/** Returns a header. Some adapters keep the case of a name, or the spaces around a value. */
function readHeader({ headers, rawHeaders }: HasHeaders, header: string): string | undefined {
  const matches = (name: string) => name.toLowerCase() === header;
  const values = Object.entries(headers).flatMap(([name, value]) => (matches(name) ? (value ?? []) : []));
  const sent = rawHeaders?.filter((name, index) => index % 2 === 0 && matches(name)) ?? [];
  if (values.length > 1 || sent.length > 1) throw new InvalidArgumentError(header, "is there more than once");
  return values[0]?.toString().replace(/^[ \t]+|(?<![ \t])[ \t]+$/g, "");
}

export function hasToken({ headers }: HasHeaders): boolean {
  return Object.entries(headers).some(([name, value]) => name.toLowerCase() === TOKEN && value !== undefined);
}

/** Throws an `InvalidArgumentError` for a header that is missing, repeated or malformed. */
export function parseHeaders(request: HasHeaders): Fence {
  const [digits, resource, issuer] = [TOKEN, RESOURCE, ISSUER].map((header) => readHeader(request, header));
  if (digits === undefined) throw new InvalidArgumentError(TOKEN, "is missing");
  if (resource === undefined) throw new InvalidArgumentError(RESOURCE, "is missing");
  return withJson({
    token: validToken(/^\d+$/.test(digits) ? BigInt(digits) : undefined, TOKEN),
    resource: decodeName("resource", RESOURCE, resource),
    issuer: issuer === undefined ? undefined : decodeName("issuer", ISSUER, issuer),
  });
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

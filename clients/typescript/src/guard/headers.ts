// The fencing token in the headers of HTTP, gRPC and messages.

import type { IncomingMessage } from "node:http";

import { InvalidArgumentError } from "../errors.js";
import { withJson } from "../json.js";
import { checkOptions, validName, validToken, type NameKind } from "../validate.js";
import { ForeignTokenError, StaleTokenError } from "./errors.js";

export const TOKEN = "x-fencing-token";
export const ISSUER = "x-fencing-issuer";
export const REQUIRED = "x-required-token";
const RESOURCE = "x-resource-id";

/** A token, with the resource that it was issued for and the lock service that issued it. */
export interface Fence {
  readonly token: bigint;
  readonly resource: string;
  readonly issuer?: string | undefined;
}

/** What a guard needs of an `ExclusiveLease`. */
export interface ExclusiveFences {
  fences(): readonly Fence[];
}

export function isExclusive(value: unknown): value is ExclusiveFences {
  const { fences, token } = Object(value) as Record<string, unknown>;
  return typeof fences === "function" && token === undefined;
}

/** For guards that take one token. Callers in JavaScript have no compiler that refuses an `ExclusiveLease`. */
export function refuseExclusive(fence: unknown, field = "fence"): void {
  if (!isExclusive(fence)) return;
  const problem = "is an exclusive lease, and one token cannot fence the shared holders; use a fenced transaction";
  throw new InvalidArgumentError(field, problem);
}

/** Returns the headers that carry a token to a guarded service. */
export function fencingHeaders(fence: Fence): Record<string, string> {
  if (!fence) throw new InvalidArgumentError("fence", "must be an object with a token and a resource");
  refuseExclusive(fence);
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
    token: parseToken(TOKEN, digits),
    resource: decodeName("resource", RESOURCE, resource),
    issuer: issuer === undefined ? undefined : decodeName("issuer", ISSUER, issuer),
  });
}

/**
 * Parses the fencing headers, as the middleware does. It compares no tokens: pass the result to a guard.
 *
 * It takes a request, an object, `Headers`, a `Map`, gRPC's `Metadata`, or a list of pairs or of objects. Names have any
 * case, and values are text or bytes. Throws an `InvalidArgumentError` for a header that is missing, repeated or
 * malformed, and a `ForeignTokenError` if the token is not for the `expected` names.
 */
export function fromHeaders(
  headers: object | undefined,
  expected: { issuer?: string | undefined; resource?: string | undefined } = {},
): Fence {
  checkOptions(expected, ["issuer", "resource"], "expected");
  const message = toMessage(headers ?? {});
  const fence = parseHeaders(message);
  for (const [kind, header] of [
    ["resource", RESOURCE],
    ["issuer", ISSUER],
  ] as const) {
    // Node, fetch and grpc-js join repetitions with commas.
    if (!message.rawHeaders && readHeader(message, header)?.includes(","))
      throw new InvalidArgumentError(header, "is there more than once, or has a comma that is not percent-encoded");
    const [presented, wanted] = [fence[kind], expected[kind]];
    if (wanted === undefined || presented === validName(kind, wanted)) continue;
    if (presented === undefined) throw new InvalidArgumentError(header, "is missing");
    throw new ForeignTokenError(
      presented,
      wanted,
      `foreign fencing token: its ${kind} is "${presented}", not "${wanted}"`,
    );
  }
  return fence;
}

/**
 * Returns the error to throw if a guarded service has refused the `presented` token: the status is 409, and one valid
 * `X-Required-Token` is not below that token. It takes a response of fetch, axios, undici, got or Node.
 */
export function staleFromResponse(
  response: { status?: number | undefined; statusCode?: number | undefined; headers: object } | undefined,
  presented: bigint,
): StaleTokenError | undefined {
  validToken(presented, "presented");
  if (!response || (response.statusCode ?? response.status) !== 409) return undefined;
  const message = toMessage(response.headers);
  try {
    const required = parseToken(REQUIRED, readHeader(message, REQUIRED) ?? "");
    return required >= presented ? new StaleTokenError(presented, required) : undefined;
  } catch {
    return undefined; // The conflict comes from the service itself.
  }
}

function parseToken(header: string, digits: string): bigint {
  return validToken(/^\d+$/.test(digits) ? BigInt(digits) : undefined, header);
}

/** Converts the types of `fromHeaders`. A value of another type becomes empty, because a number may be rounded. */
function toMessage(source: object): HasHeaders {
  const request = Object(source) as Partial<IncomingMessage>;
  const isRequest = typeof request.method === "string" && typeof request.headers === "object";
  const text = (value: unknown) =>
    typeof value === "string" || ArrayBuffer.isView(value) ? Buffer.from(value as Uint8Array).toString() : "";
  const headers = Object.create(null) as Record<string, string[]>;
  for (const [name, value] of pairsOf(isRequest ? request.headers : source)) {
    if (value !== undefined) (headers[text(name)] ??= []).push(...[value].flat().map(text));
  }
  return { headers, rawHeaders: isRequest && Array.isArray(request.rawHeaders) ? request.rawHeaders : undefined };
}

function pairsOf(headers: unknown): unknown[][] {
  if (typeof headers !== "object" || !headers)
    throw new InvalidArgumentError("headers", "must be an object, a map, or a list of pairs or of objects");
  if (Symbol.iterator in headers)
    return [...(headers as Iterable<unknown>)].flatMap((item) => (Array.isArray(item) ? [item] : pairsOf(item)));
  // Unlike `getMap` of gRPC's Metadata, this method keeps repetitions.
  const metadata = headers as { toJSON?: () => object };
  return Object.entries(typeof metadata.toJSON === "function" ? metadata.toJSON() : headers);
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

// Middleware for Express, Connect and Node's own servers. It keeps no marks: only a check in the same statement as the
// write is safe.

import type { IncomingMessage } from "node:http";

import { FencepostError, InvalidArgumentError } from "../errors.js";
import { checkOptions, validName } from "../validate.js";
import { StaleTokenError } from "./errors.js";
import { hasToken, ISSUER, parseHeaders, type Fence, type HasHeaders } from "./headers.js";

const SAFE_METHODS = ["GET", "HEAD", "OPTIONS", "TRACE"];
const fences = new WeakMap<AnyRequest, Fence>();

type Next = (error?: unknown) => void;

// The members that HTTP/1, HTTP/2, adapters and mocks have in common.
type AnyRequest = Pick<IncomingMessage, "method"> & HasHeaders;
interface AnyResponse {
  readonly headersSent: boolean;
  statusCode: number;
  setHeader(name: string, value: string): unknown;
  end(body: string): unknown;
}

export interface FencingOptions<Request> {
  /** Returns the resource that a request writes. Without it, the handler must write only `fenceOf(request).resource`. */
  resource?: ((request: Request) => string | undefined) | undefined;
  /** The issuer that requests must name. By default, it is not checked. */
  issuer?: string | undefined;
}

/**
 * Returns middleware that reads the fencing headers for `fenceOf`. It responds with 400 if they are missing or
 * malformed, and with 403 to a token of another resource or issuer. GET, HEAD, OPTIONS and TRACE need no token.
 */
export function fencing<Request extends AnyRequest = IncomingMessage & { params: Record<string, string> }>(
  options: FencingOptions<Request> = {},
): (request: NoInfer<Request>, response: AnyResponse, next: Next) => void {
  checkOptions(options, ["resource", "issuer"]);
  const { resource, issuer } = options;
  if (issuer !== undefined) validName("issuer", issuer);
  if (resource !== undefined && typeof resource !== "function")
    throw new InvalidArgumentError("resource", "must be a function");

  return (request, response, next) => {
    if (SAFE_METHODS.includes(request.method ?? "") && !hasToken(request)) return next();
    let fence: Fence;
    try {
      fence = parseHeaders(request);
    } catch (error) {
      return error instanceof InvalidArgumentError ? respond(response, 400, { error: error.message }) : next(error);
    }
    const foreign = (why: string) => respond(response, 403, { error: `foreign fencing token: ${why}` });
    if (resource && resource(request) !== fence.resource) return foreign(`this request is not for ${fence.resource}`);
    if (issuer && !fence.issuer) return respond(response, 400, { error: `${ISSUER} is missing` });
    if (issuer && fence.issuer !== issuer) return foreign(`it was issued by ${fence.issuer}, not by ${issuer}`);
    fences.set(request, fence);
    next();
  };
}

/** Returns the token that `fencing` has read. Throws if there is none, so that no write goes without it. */
export function fenceOf(request: AnyRequest): Fence {
  const fence = fences.get(request);
  if (!fence) throw new FencepostError("the request has no fencing token: put fencing() before handlers that write");
  return fence;
}

/** Error middleware that turns a `StaleTokenError` into 409 with `X-Required-Token`. Add it after the routes. */
export function staleTokenHandler(error: unknown, _: AnyRequest, response: AnyResponse, next: Next): void {
  if (!(error instanceof StaleTokenError) || response.headersSent) return next(error);
  const { presented, required } = error;
  response.setHeader("x-required-token", String(required));
  respond(response, 409, { error: "stale fencing token", presented: inJson(presented), required: inJson(required) });
}

/** Many readers of JSON round numbers above 2^53. */
function inJson(token: bigint): number | string {
  return token <= 2n ** 53n ? Number(token) : String(token);
}

function respond(response: AnyResponse, status: number, body: object): void {
  const json = JSON.stringify(body);
  response.statusCode = status;
  response.setHeader("content-type", "application/json");
  response.setHeader("content-length", String(Buffer.byteLength(json)));
  response.end(json);
}

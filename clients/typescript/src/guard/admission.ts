// What all middleware shares: which requests may pass, and the responses to the others.

import type { IncomingMessage } from "node:http";

import { FencepostError, InvalidArgumentError } from "../errors.js";
import { checkOptions, validName } from "../validate.js";
import { ForeignTokenError, MissingIssuerError, StaleTokenError } from "./errors.js";
import { hasToken, ISSUER, parseHeaders, type Fence, type HasHeaders } from "./headers.js";

const SAFE_METHODS = ["GET", "HEAD", "OPTIONS", "TRACE"];
const fences = new WeakMap<AnyRequest, Fence>();

/** The members that HTTP/1, HTTP/2, frameworks, adapters and mocks have in common. */
export type AnyRequest = Pick<IncomingMessage, "method"> & HasHeaders;

export interface FencingOptions<Request> {
  /** Returns the resource that a request writes. Without it, the handler must write only `fenceOf(request).resource`. */
  resource?: ((request: Request) => string | undefined) | undefined;
  /** The issuer that requests must name. By default, it is not checked. */
  issuer?: string | undefined;
}

export interface Refusal {
  status: number;
  headers: Record<string, string>;
  body: string;
}

/** Returns a function that keeps the token of a request for `fenceOf`, or returns why the request must not pass. */
export function admission<Request extends AnyRequest>(
  options: FencingOptions<Request>,
): (request: Request, message?: HasHeaders) => Refusal | undefined {
  checkOptions(options, ["resource", "issuer"]);
  const { resource, issuer } = options;
  if (issuer !== undefined) validName("issuer", issuer);
  if (resource !== undefined && typeof resource !== "function")
    throw new InvalidArgumentError("resource", "must be a function");

  return (request, message = request) => {
    if (SAFE_METHODS.includes(request.method ?? "") && !hasToken(message)) return undefined;
    let fence: Fence;
    try {
      fence = parseHeaders(message);
    } catch (error) {
      if (error instanceof InvalidArgumentError) return refusal(400, { error: error.message });
      throw error;
    }
    const foreign = (why: string) => refusal(403, { error: `foreign fencing token: ${why}` });
    if (resource && resource(request) !== fence.resource) return foreign(`this request is not for ${fence.resource}`);
    if (issuer && !fence.issuer) return missingIssuer();
    if (issuer && fence.issuer !== issuer) return foreign(`it was issued by ${fence.issuer}, not by ${issuer}`);
    fences.set(request, fence);
    return undefined;
  };
}

/** Returns the token that `fencing` has read. Throws if there is none, so that no write goes without it. */
export function fenceOf(request: AnyRequest): Fence {
  const fence = fences.get(request);
  if (!fence) throw new FencepostError("the request has no fencing token: put fencing() before handlers that write");
  return fence;
}

/** Returns the response to an error of a handler, if a guard has refused the request's token. */
export function responseTo(error: unknown): Refusal | undefined {
  if (error instanceof ForeignTokenError) return refusal(403, { error: error.message });
  if (error instanceof MissingIssuerError) return missingIssuer();
  if (!(error instanceof StaleTokenError)) return undefined;
  const { presented, required } = error;
  const body = { error: "stale fencing token", presented: inJson(presented), required: inJson(required) };
  return refusal(409, body, { "x-required-token": String(required) });
}

function missingIssuer(): Refusal {
  return refusal(400, { error: `${ISSUER} is missing` });
}

/** Many readers of JSON round numbers above 2^53. */
function inJson(token: bigint): number | string {
  return token <= 2n ** 53n ? Number(token) : String(token);
}

function refusal(status: number, body: object, headers = {}): Refusal {
  return { status, headers: { ...headers, "content-type": "application/json" }, body: JSON.stringify(body) };
}

// What a gRPC status means for the next attempt.

import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { status, type ServiceError } from "@grpc/grpc-js";

import { CallFailedError } from "./errors.js";
import type { PipelineFailure } from "./gen/fencepost/v1/issuer_pb.js";

/** Streams that were reset, proxies, and other servers at an outdated address give these codes. */
const TRANSPORT_CODES = [
  status.CANCELLED,
  status.UNKNOWN,
  status.INTERNAL,
  status.UNIMPLEMENTED,
  status.RESOURCE_EXHAUSTED,
];

export class StatusError extends CallFailedError {
  /** `info` has the metadata and the reason of the node's ErrorInfo. A status from the network has none. */
  constructor(
    message: string,
    override readonly code: status,
    readonly info?: Record<string, string>,
    canHaveHadEffect = true,
  ) {
    super(message, code, canHaveHadEffect);
  }

  /** Includes failures of the network, but not a server that lacks the method. */
  override get isTemporary(): boolean {
    return super.isTemporary || (this.code !== status.UNIMPLEMENTED && isRetryable(this));
  }

  static from(address: string, error: ServiceError, wasSent: boolean): StatusError {
    const details = Buffer.from(error.metadata.get("grpc-status-details-bin")[0] ?? "");
    return StatusError.fromFailure(address, { code: error.code, message: error.details, details }, wasSent);
  }

  static fromFailure(address: string, failure: Omit<PipelineFailure, "$typeName">, wasSent = true): StatusError {
    const info = errorInfo(failure.details);
    const message = `${address}: ${status[failure.code]}: ${failure.message}`;
    // Another service at the address refuses an unknown method without reading the request.
    const hadNoEffect = info ? info.effect === "none" : failure.code === Number(status.UNIMPLEMENTED);
    return new StatusError(message, failure.code, info, wasSent && !hadNoEffect);
  }
}

/** An attempt has failed only because its `Pipeline` has ended. */
export class StreamEndedError extends StatusError {}

/** A node has refused the credentials of an attempt, and the client has newer ones. */
export class OldCredentialsError extends StatusError {}

/** The cluster has ended a request or its grant before the work began, for example because of a revocation. */
export class RequestEndedError extends CallFailedError {
  override get isTemporary(): boolean {
    return true;
  }
}

/** Returns the error of one attempt as that of a whole operation. It makes a copy, because calls can share an error. */
export function withEffect(error: unknown, canHaveHadEffect: boolean): unknown {
  if (error instanceof StatusError) return new StatusError(error.message, error.code, error.info, canHaveHadEffect);
  if (error instanceof RequestEndedError) return new RequestEndedError(error.message, error.code, canHaveHadEffect);
  return error instanceof CallFailedError ? new CallFailedError(error.message, error.code, canHaveHadEffect) : error;
}

/** Without a node's details, the code comes from a proxy's rate limit, or from ENHANCE_YOUR_CALM in HTTP/2. */
export function isNodeAtLimit(error: StatusError): boolean {
  return error.code === status.RESOURCE_EXHAUSTED && error.info !== undefined;
}

export function isOverloaded(error: StatusError): boolean {
  return isRetryable(error) && error.info?.reason === "OVERLOADED";
}

/** Whether a healthy node refuses only this request for now, for a quota or for a plain lock beside a shared one. */
export function isLimited(error: StatusError): boolean {
  return isRetryable(error) && error.info?.reason === "LIMIT";
}

export function isTimeout(error: unknown): boolean {
  return error instanceof StatusError && error.code === status.DEADLINE_EXCEEDED;
}

/** Whether a healthy node asks a waiter to repeat its request, which shows that the process is not frozen. */
export function isRecall({ code, info }: StatusError): boolean {
  return code === status.UNAVAILABLE && info?.reason === "UNKNOWN_OUTCOME" && info.retry_after_ms === "0";
}

export function isRetryable(error: unknown): error is StatusError {
  if (!(error instanceof StatusError)) return false;
  if (error.code === status.UNAVAILABLE || error.code === status.DEADLINE_EXCEEDED) return true;
  if (isNodeAtLimit(error)) return error.info?.retry_after_ms !== undefined;
  return !error.info && TRANSPORT_CODES.includes(error.code);
}

/** Whether the cluster could not be reached, or had no leader. A rate limit is no outage. */
export function isOutage(error: unknown): boolean {
  return isRetryable(error) && error.code !== status.RESOURCE_EXHAUSTED;
}

/** Reads google.rpc.Status.details (3), Any.value (2), ErrorInfo.reason (1) and .metadata (3), to save a dependency. */
function errorInfo(details: Uint8Array): Record<string, string> | undefined {
  const text = (message: Uint8Array, number: number) => Buffer.concat(fields(message, number)).toString();
  try {
    const info = fields(details, 3)
      .filter((any) => text(any, 1).endsWith("/google.rpc.ErrorInfo"))
      .flatMap((any) => fields(any, 2))
      .find((info) => text(info, 2) === "fencepost");
    if (!info) return undefined;
    const metadata = fields(info, 3).map((entry) => [text(entry, 1), text(entry, 2)] as const);
    return { ...Object.fromEntries(metadata), reason: text(info, 1) };
  } catch {
    return undefined; // Malformed details count as none.
  }
}

function fields(message: Uint8Array, wanted: number): Uint8Array[] {
  const reader = new BinaryReader(message);
  const values = [];
  while (reader.pos < reader.len) {
    const [number, type] = reader.tag();
    if (number === wanted && type === WireType.LengthDelimited) values.push(reader.bytes());
    else reader.skip(type);
  }
  return values;
}

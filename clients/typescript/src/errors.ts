import { shareClasses } from "./copies.js";
import { withJson } from "./json.js";

/** DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED and UNAVAILABLE. The guards use this file, and must not load gRPC. */
const TEMPORARY_CODES = [4, 8, 14];

/** The base class of the errors of this package. Their JSON has their fields and their message. */
export class FencepostError extends Error {
  override name = "FencepostError";

  /** Whether running the same job again later can succeed, as after an outage, an overload, or a busy or lost lock. */
  get isTemporary(): boolean {
    return false;
  }
}

withJson(FencepostError.prototype);

/** An argument or a setting is invalid. */
export class InvalidArgumentError extends FencepostError {
  override name = "InvalidArgumentError";

  constructor(
    readonly field: string,
    problem: string,
  ) {
    super(`${field} ${problem}`);
  }
}

/**
 * Another holder has `resource`. `holder` is unknown after a wait.
 *
 * Like any error, it passes from a nested hold through the work of the outer one. `resource` shows which hold failed.
 */
export class NotAcquiredError extends FencepostError {
  override name = "NotAcquiredError";

  constructor(
    readonly resource: string,
    readonly holder?: string,
    message = `${resource} is held by ${holder ?? "another holder"}`,
  ) {
    super(message);
  }

  override get isTemporary(): boolean {
    return true;
  }
}

/**
 * Why a lease has ended. Later releases may add reasons.
 *
 * - "not_renewed": its deadline passed without an acknowledged renewal, as in an outage or a stall of this process.
 * - "expired", "revoked", "superseded" and "unknown": the cluster said so. A resume supersedes a running holder.
 * - "released": the cluster said so, or this process has released or detached the lease.
 * - "maximum_hold": it has reached `atMostMs`.
 * - "closed": the client was closed.
 * - "failed": the client cannot go on. So far, only the clients of other languages report this.
 */
export type LossReason =
  "not_renewed" | "expired" | "revoked" | "superseded" | "unknown" | "released" | "maximum_hold" | "closed" | "failed";

/** The lease has ended, and another holder may have the lock. */
export class LeaseLostError extends FencepostError {
  override name = "LeaseLostError";
  readonly reason: LossReason;

  constructor(
    readonly resource: string,
    why: string,
    options?: { cause?: unknown; reason?: LossReason | undefined },
  ) {
    super(`${resource} is no longer held: ${why}`, options);
    this.reason = options?.reason ?? "unknown";
  }

  override get isTemporary(): boolean {
    return this.reason !== "closed";
  }
}

/** "used": another call has resumed it. "unknown": the cluster has forgotten it, or never had it. */
export type TicketRefusedReason = "used" | "released" | "expired" | "revoked" | "unknown";

/** A ticket cannot be resumed, now or later. Its work may not be done: a process that resumed it may have crashed. */
export class TicketRefusedError extends FencepostError {
  override name = "TicketRefusedError";

  constructor(
    readonly resource: string,
    readonly reason: TicketRefusedReason,
  ) {
    super(`the ticket for ${resource} is refused as ${reason}; this does not mean that its work is done`);
  }
}

/** The cluster could not be reached, or refused the call. `code` is the gRPC status, if there is one. */
export class CallFailedError extends FencepostError {
  override name = "CallFailedError";

  constructor(
    message: string,
    readonly code?: number,
    /** False only if the call certainly changed nothing. The client withdraws or releases what it may have got. */
    readonly canHaveHadEffect: boolean = true,
  ) {
    super(message);
  }

  override get isTemporary(): boolean {
    return this.code !== undefined && TEMPORARY_CODES.includes(this.code);
  }
}

/** The client was closed before or during the call. */
export class ClientClosedError extends FencepostError {
  override name = "ClientClosedError";

  constructor() {
    super("the client is closed");
  }
}

shareClasses({
  FencepostError,
  InvalidArgumentError,
  NotAcquiredError,
  LeaseLostError,
  TicketRefusedError,
  CallFailedError,
  ClientClosedError,
});

// The ways in which a lease ends, and the errors that report them.

import { LeaseLostError, type LossReason } from "./errors.js";
import { EndedHow, type RenewOutcome } from "./gen/fencepost/v1/issuer_pb.js";
import { isTimeout, StatusError } from "./status.js";

export interface Loss {
  reason: LossReason;
  why: string;
  cause?: unknown;
}

export const RELEASED: Loss = { reason: "released", why: "it was released" };
export const DETACHED: Loss = { reason: "released", why: "a detach has ended its lease" };
export const CLOSED: Loss = { reason: "closed", why: "the client was closed" };
export const CLUSTER_REPLACED: Loss = { reason: "unknown", why: "the cluster was created again" };

const REASONS: Partial<Record<EndedHow, LossReason>> = {
  [EndedHow.RELEASED]: "released",
  [EndedHow.EXPIRED]: "expired",
  [EndedHow.REVOKED]: "revoked",
  [EndedHow.SUPERSEDED]: "superseded",
};

export function endedAs(how: EndedHow): Loss {
  const reason = REASONS[how];
  return { reason: reason ?? "unknown", why: `the cluster reports it as ${reason ?? "ended"}` };
}

/** Returns the loss that the outcome of a renewal shows, if any. */
export function lossIn(outcome: RenewOutcome["outcome"] | undefined): Loss | undefined {
  if (outcome?.case === "unknown") return { reason: "unknown", why: "the cluster does not know its token" };
  return outcome?.case === "ended" ? endedAs(outcome.value.how) : undefined;
}

/** Returns the loss at the deadline. The last failure comes before a stall, because a longer TTL repairs no node. */
export function notRenewed(ttlMs: number, stalledMs: number, renewalError: unknown): Loss {
  const reason = "not_renewed";
  const late = "its lease was not renewed in time";
  const message = renewalError instanceof Error ? renewalError.message : "see the cause";
  const failed = `${late}: the last renewal failed: ${message}`;
  if (stalledMs < ttlMs / 3) return { reason, why: renewalError ? failed : late, cause: renewalError };
  const stall = `this process was stalled for ${(stalledMs / 1000).toFixed(1)} s`;
  const causes = "a blocked event loop, garbage collection or a lack of CPU time, or it was paused or suspended";
  const stalled = `${stall}, probably by ${causes}; use a longer TTL`;
  if (!renewalError) return { reason, why: `${late}; ${stalled}` };
  // A stall makes calls to healthy nodes time out, so the advice about endpoints would mislead.
  if (renewalError instanceof StatusError && isTimeout(renewalError) && !renewalError.info) {
    const timeout = "the last renewal timed out, because of the stall or an outage";
    return { reason, why: `${late}: ${timeout}; also, ${stalled}` };
  }
  return { reason, why: `${failed}; also, ${stalled}`, cause: renewalError };
}

export function lossError(resource: string, { reason, why, cause }: Loss): LeaseLostError {
  return new LeaseLostError(resource, why, cause ? { reason, cause } : { reason });
}

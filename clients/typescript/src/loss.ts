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
export const CLUSTER_REPLACED: Loss = { reason: "unknown", why: "the cluster was formed anew" };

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

/** Returns the loss at the deadline, with a long stall and the last failure if there were any. */
export function notRenewed(ttlMs: number, stalledMs: number, renewalError: unknown): Loss {
  const why = "its lease was not renewed in time";
  if (stalledMs < ttlMs / 3) return { reason: "not_renewed", why, cause: renewalError };
  const stall = `this process was stalled for ${(stalledMs / 1000).toFixed(1)} s`;
  const causes = "a blocked event loop, garbage collection or a lack of CPU time, or it was paused or suspended";
  const stalled = `${why}; ${stall}, probably by ${causes}; use a longer TTL`;
  if (!renewalError) return { reason: "not_renewed", why: stalled };
  // A stall makes calls to healthy nodes time out, so the advice about endpoints would mislead.
  if (renewalError instanceof StatusError && isTimeout(renewalError) && !renewalError.info) {
    const timeout = "also, the last renewal timed out, because of the stall or an outage";
    return { reason: "not_renewed", why: `${stalled}; ${timeout}` };
  }
  const failure = renewalError instanceof Error ? renewalError.message : "see the cause";
  return { reason: "not_renewed", why: `${stalled}; also, the last renewal failed: ${failure}`, cause: renewalError };
}

export function lossError(resource: string, { reason, why, cause }: Loss): LeaseLostError {
  return new LeaseLostError(resource, why, cause ? { reason, cause } : { reason });
}

// The hold of several resources. A caller waits only while it holds a prefix of its sorted list, so there is no deadlock.

import { status } from "@grpc/grpc-js";

import { abortable, nowMs, onAbort, within } from "./clock.js";
import { FencepostError, InvalidArgumentError } from "./errors.js";
import { lostBeforeUse, type Hold } from "./hold.js";
import { withJson } from "./json.js";
import type { Grant, Lease, TimeMethods } from "./lease.js";
import { StatusError } from "./status.js";
import { validName } from "./validate.js";

const RESOURCES_MAX = 64;
const NO_DETACH = "is one of several resources, which cannot be detached";

/** Locks that this process holds together. If one is lost, the others are still renewed until the work ends. */
export interface LeaseGroup {
  /** Sorted by resource. Present each token to the mark of its own resource, in this order and in one transaction. */
  readonly leases: readonly Lease[];
  /** Aborts with a `LeaseLostError` when any lock is lost, and when the work has ended. */
  readonly signal: AbortSignal;
  /** Returns the lease of `resource`. Throws an `InvalidArgumentError` if the group does not have it. */
  lease(resource: string): Lease;
  /** Throws a `LeaseLostError` unless all locks are still held. It reads the clock and makes no call. */
  check(): void;
}

/** A group as a client provides it. Its leases cannot be detached, because each would be resumed separately. */
export interface HeldLeaseGroup extends LeaseGroup, TimeMethods {}

/** Checks the names, removes duplicates, and sorts by UTF-8 bytes as clients in all languages do. */
export function sortedResources(resources: unknown): string[] {
  if (!Array.isArray(resources)) throw new InvalidArgumentError("resources", "must be an array of names");
  const names = [...new Set(resources)].map((name) => validName("resource", name));
  if (names.length < 1 || names.length > RESOURCES_MAX) {
    throw new InvalidArgumentError("resources", `must be 1 to ${RESOURCES_MAX} different names, not ${names.length}`);
  }
  return names.sort(compareNames);
}

/** Compares by UTF-8 bytes. JavaScript's own order differs for characters beyond U+FFFF. */
export function compareNames(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}

export async function acquireAll(
  hold: Hold,
  resources: string[],
  waitMs: number,
  signal: AbortSignal,
): Promise<HeldLeaseGroup> {
  const waitEnd = nowMs() + waitMs;
  const ended = new AbortController();
  const waiting = new AbortController();
  const stopListening = onAbort(signal, () => waiting.abort(signal.reason));
  const grants: Grant[] = [];
  const keep = (grant: Grant) => {
    grants.push(grant);
    hold.reportAcquired(grant);
    onAbort(grant.signal, () => {
      waiting.abort(lostBeforeUse(grant));
      ended.abort(grant.signal.reason);
    });
  };
  const waitFor = (resource: string) => hold.acquire(resource, Math.max(0, waitEnd - nowMs()), waiting.signal);
  try {
    // Competitors for the same resources queue here.
    keep(await waitFor(resources[0]!));
    // Without a wait, two overlapping holds could make each other fail.
    if (resources.length > 2 && nowMs() < waitEnd)
      await tryAtOnce(hold, resources.slice(1), waitEnd, waiting.signal, keep);
    for (const resource of resources.slice(grants.length)) keep(await waitFor(resource));
  } finally {
    stopListening();
  }
  const lost = grants.find((grant) => !grant.isLive());
  if (lost) throw signal.reason ?? lostBeforeUse(lost);

  const leases = Object.freeze(grants.map((grant) => hold.toLease(grant, NO_DETACH)));
  return withJson<HeldLeaseGroup>({
    leases,
    signal: ended.signal,
    lease(resource) {
      const lease = leases.find((lease) => lease.resource === resource);
      if (!lease) throw new InvalidArgumentError("resource", `"${resource}" is not part of this hold`);
      return lease;
    },
    check: () => leases.forEach((lease) => lease.check()),
    ...hold.timeMethods(grants),
  });
}

/** Tries all `resources` without a wait. Keeps those before the first failure, and gives the others back. */
async function tryAtOnce(
  hold: Hold,
  resources: string[],
  waitEnd: number,
  signal: AbortSignal,
  keep: (grant: Grant) => void,
): Promise<void> {
  const results = await Promise.allSettled(resources.map((resource) => hold.acquire(resource, 0, signal)));
  for (const [index, result] of results.entries()) {
    if (result.status === "rejected") {
      signal.throwIfAborted();
      // A wait can also outlast an outage, and the later tries may have used up a quota.
      const mayPass = result.reason instanceof FencepostError && result.reason.isTemporary;
      if (!mayPass || nowMs() >= waitEnd) throw result.reason;
      return giveBack(hold, resources.slice(index), waitEnd + hold.timeoutMs - nowMs(), signal);
    }
    keep(result.value);
  }
}

/** Throws unless all tries are released or withdrawn. A late one would supersede the next grant of its resource. */
async function giveBack(hold: Hold, resources: string[], limitMs: number, signal: AbortSignal): Promise<void> {
  let wasGivenUp = false;
  const releases = Promise.all(resources.map((resource) => hold.release(resource, () => (wasGivenUp = true))));
  if ((await within(limitMs, abortable(releases, signal))) && !wasGivenUp) return;
  const message = `cannot wait for ${resources[0]}: the cluster has not confirmed the release of the later resources`;
  throw new StatusError(message, status.UNAVAILABLE);
}

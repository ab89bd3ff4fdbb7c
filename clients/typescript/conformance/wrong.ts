// Deliberate faults, which the conformance suite must detect. Each patches the library.
//
// The package does not export these modules. `.ci/clients/typescript build` points the imports at its installed files.

import { Instant } from "../src/clock.js";
import { Connection } from "../src/connection.js";
import { EarlierGrants, type WaitSteps } from "../src/earlier-grants.js";
import { fencingHeaders } from "../src/guard/headers.js";
import { Hold } from "../src/hold.js";
import { Grant } from "../src/lease.js";
import { Reader, type Listing } from "../src/reader.js";
import { Renewer } from "../src/renewer.js";
import { SharedLock, sharedLockOf } from "../src/shared-lock.js";

type Method = (...parameters: never[]) => unknown;

/** Replaces a method in all instances of a class. `replace` gets the bound original and the instance. */
function patch<Name extends string, T extends Record<Name, Method>>(
  { prototype }: { prototype: T },
  name: Name,
  replace: (original: T[Name], self: T) => T[Name],
): void {
  const original = prototype[name];
  prototype[name] = function (this: T, ...parameters: never[]): unknown {
    return replace(original.bind(this) as T[Name], this)(...parameters);
  } as T[Name];
}

/** Changes the reads by which a holder of a shared lock learns of the other side. */
function patchReads(replace: (read: WaitSteps["readOtherSide"], self: EarlierGrants) => typeof read): void {
  patch(EarlierGrants, "wait", (wait, self) => (signal) => {
    const steps = self["steps"];
    steps.readOtherSide = replace(steps.readOtherSide.bind(steps), self);
    return wait(signal);
  });
}

/** Counts each lease from the arrival of the response, instead of the sending of the request. */
function leaseFromResponse(): void {
  // Each new grant goes to the renewer at once.
  patch(Renewer, "add", (add) => (grant) => {
    grant["last"].sent = new Instant();
    return add(grant);
  });
  patch(Grant, "renewed", (renewed) => (acknowledgement) => renewed({ ...acknowledgement, sent: new Instant() }));
}

/** Waits at a node without checking that it still answers. */
function noProbe(): void {
  patch(Connection, "send", (send) => (method, request, options, waiter) => {
    return send(method, request, options, waiter && { ...waiter, whileOpen: () => () => {} });
  });
}

/** Rounds the token of a lease to a `number`. */
function floatToken(): void {
  patch(
    Grant,
    "toLease",
    (toLease, { key }) =>
      () =>
        Object.assign(toLease(), { token: BigInt(Number(key.token)) }),
  );
}

/** Reads the other side of a shared lock before the caller has its own grant, instead of afterwards. */
function readBeforeAcquire(): void {
  const earlyReads = new WeakMap<Hold, Listing>();
  const readEarly = async (lock: SharedLock, otherSide: string): Promise<void> => {
    const reader = new Reader(lock["session"], lock["hold"], 0);
    earlyReads.set(lock["hold"], await reader.list(`${lock["name"]}/${otherSide}`, 256, lock["signal"]));
  };
  patch(SharedLock, "shared", (shared, lock) => () => readEarly(lock, "exclusive").then(shared));
  patch(SharedLock, "exclusive", (exclusive, lock) => () => readEarly(lock, "shared/").then(exclusive));
  patchReads((read, self) => async (signal, afterToken) => {
    const hold = self["reader"]["hold"];
    const early = earlyReads.get(hold);
    earlyReads.delete(hold);
    return early ?? read(signal, afterToken);
  });
}

/** Waits for all grants of the other side of a shared lock, also for those with a higher token. */
function waitForHigher(): void {
  patchReads((read, self) => async (signal, afterToken) => {
    const listing = await read(signal, afterToken);
    // A negated token counts as earlier, and is the same in each poll.
    for (const { token } of listing.grants) if (token && token.value > self["own"].key.token) token.value *= -1n;
    return listing;
  });
}

/** Leaves the slots out of the fences of an exclusive holder. */
function onlyExclusiveMark(): void {
  patch(SharedLock, "exclusive", (exclusive) => async () => {
    const lease = await exclusive();
    const fences = lease.fences().slice(0, 1);
    return Object.assign(lease, { fences: () => fences });
  });
}

/** Lets each shared holder present its token for the first slot, whichever slot it holds. */
function oneSharedMark(): void {
  patch(SharedLock, "shared", (shared, lock) => async () => {
    const lease = await shared();
    return Object.assign(lease, { resource: `${lock["name"]}/shared/0`, headers: () => fencingHeaders(lease) });
  });
}

/** Lets a shared holder detach, so that its ticket can be resumed with a new token. */
function resumeShared(): void {
  patch(Hold, "toLease", (toLease) => (grant, whyNoDetach) => {
    return toLease(grant, sharedLockOf(grant.key.resource) ? undefined : whyNoDetach);
  });
}

const FAULTS = new Map<string, () => void>([
  ["lease-from-response", leaseFromResponse],
  ["no-probe", noProbe],
  ["float-token", floatToken],
  ["read-before-acquire", readBeforeAcquire],
  ["wait-for-higher", waitForHigher],
  ["only-exclusive-mark", onlyExclusiveMark],
  ["one-shared-mark", oneSharedMark],
  ["resume-shared", resumeShared],
]);

/** Gives all clients of this process the named fault. */
export function injectFault(name: string): void {
  const inject = FAULTS.get(name);
  if (!inject) throw new Error(`unknown fault "${name}": use one of ${[...FAULTS.keys()].join(", ")}`);
  inject();
}

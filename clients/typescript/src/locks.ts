import { randomBytes } from "node:crypto";

import { Acquisition } from "./acquisition.js";
import { NotAcquiredError, type LeaseLostError } from "./errors.js";
import type { Grant } from "./lease.js";
import type { Renewer } from "./renewer.js";
import type { Router } from "./router.js";

/** With the random end, a name has 55 characters. This leaves room for the caller's name, which the cluster may add. */
const HOLDER_START_CHARS = 44;
/** A lost lease has expired or soon will, so its Release need not outlast an outage. */
const LOST_RELEASE_MS = 2000;

/** The locks of one hold, which share a holder name. There is at most one for each resource. */
export class Locks {
  readonly #holder: string;
  readonly #locks = new Map<string, { acquisition: Acquisition; grant?: Grant }>();

  /** `unreleased` has the acquisitions of all holds, for which a closing client must wait. */
  constructor(
    private readonly router: Router,
    private readonly renewer: Renewer,
    private readonly unreleased: Set<Acquisition>,
    holderStart: string,
    private readonly ttlMs: number,
  ) {
    // Two holds with the same name would take the lock from each other.
    this.#holder = `${[...holderStart].slice(0, HOLDER_START_CHARS).join("")}:${randomBytes(5).toString("hex")}`;
  }

  /** Returns a grant that is renewed until its release. Whether it succeeds or not, a release must follow. */
  async acquire(resource: string, waitMs: number, signal: AbortSignal, ttlMs = this.ttlMs): Promise<Grant> {
    const acquisition = new Acquisition(this.router, { resource, holder: this.#holder, ttlMs, waitMs });
    this.unreleased.add(acquisition);
    this.#locks.set(resource, { acquisition });
    const grant = await acquisition.run(signal);
    this.#locks.set(resource, { acquisition, grant });
    this.renewer.add(grant);
    return grant;
  }

  hasGrants(): boolean {
    return [...this.#locks.values()].some(({ grant }) => grant);
  }

  /** Withdraws or releases one lock. Returns the resource if an operator had revoked its grant. */
  async release(resource: string, timeoutMs?: number): Promise<string | undefined> {
    const lock = this.#locks.get(resource);
    if (!lock) return undefined;
    this.#locks.delete(resource);
    lock.grant?.end("it was released");
    await lock.acquisition.cleanUp(timeoutMs);
    this.unreleased.delete(lock.acquisition);
    return lock.acquisition.revoked ? resource : undefined;
  }

  /** Releases all locks concurrently. Returns the first resource whose grant an operator had revoked. */
  async releaseAll(isClosing: boolean): Promise<string | undefined> {
    const releases = [...this.#locks].map(([resource, { grant }]) =>
      this.release(resource, !grant || grant.isLive() || isClosing ? undefined : LOST_RELEASE_MS),
    );
    return (await Promise.all(releases)).find(Boolean);
  }
}

/** Returns the error of a hold that has lost `grant` before its work could start. */
export function lostBeforeUse(grant: Grant): NotAcquiredError {
  const { resource, message } = grant.signal.reason as LeaseLostError;
  return new NotAcquiredError(resource, undefined, `${message}; this happened before the hold was complete`);
}

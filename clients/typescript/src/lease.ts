import { Instant } from "./clock.js";
import { LeaseLostError } from "./errors.js";
import type { EventKind, EventQueue } from "./events.js";
import { fencingHeaders } from "./guard/headers.js";
import { withJson } from "./json.js";

/** A lock that this process holds. */
export interface Lease {
  readonly resource: string;
  /** The fencing token. Send it with every write. */
  readonly token: bigint;
  /** The name of this hold. A cluster with access control shows it after the caller's name and "/". */
  readonly holder: string;
  /** Only tokens of the same issuer can be compared. */
  readonly issuer: string;
  /** Aborts with a `LeaseLostError` when the lock is lost, and when the work has ended. */
  readonly signal: AbortSignal;
  /** Throws a `LeaseLostError` unless the lock is still held. It reads the clock and makes no call. */
  check(): void;
  /** Returns the HTTP headers that carry the token to a guarded service. */
  headers(): Record<string, string>;
}

// Symbols, so that plain JavaScript does not come to rely on these methods. Two copies of the package share them.
export const DETACH = Symbol.for("fencepost.detach");
export const MOVE_AT_MOST = Symbol.for("fencepost.moveAtMost");

/**
 * A lease with the parts behind `Client.detach` and `Client.moveAtMost`. No public signature may name it: programs
 * implement `Lease` in their test doubles, which must keep compiling.
 */
export interface HeldLease extends Lease {
  [DETACH](keepMs: number, options?: { signal?: AbortSignal | undefined }): Promise<string>;
  [MOVE_AT_MOST](atMostMs: number): void;
}

/** Identifies a grant in Renew and Release. It has no TTL: a delayed renewal that sets one could shorten the lease. */
export type GrantKey = Pick<Lease, "resource" | "holder" | "token">;

/** The last acknowledgement of a lease: it lasts `leaseMs` from the time at which the request was `sent`. */
export interface Acknowledgement {
  sent: Instant;
  leaseMs: number;
}

/** Without this method, `console.log` would show the getter of a signal, and not its state. */
const INSPECT = Symbol.for("nodejs.util.inspect.custom");

const RELEASED = "it was released";
const DETACHED = "a detach has ended its lease";

function copy(this: object): object {
  return { ...this };
}

/** The client's side of a `Lease`. */
export class Grant {
  /** Why renewals have failed since the last acknowledgement. */
  renewalError: unknown;
  /** The maximum hold, once the work has started. */
  maximum?: { since: Instant; ms: number };
  /** Runs when the lease ends, before the listeners of `signal`. */
  onEnd?: () => void;
  #end?: { why: string; cause: unknown };
  #controller?: AbortController;
  /** Set from the event "acquired" on. The queue lock of a semaphore has no events. */
  #reporting?: { events: EventQueue; since: Instant };

  constructor(
    readonly key: GrantKey,
    readonly issuer: string,
    readonly ttlMs: number,
    private last: Acknowledgement,
  ) {}

  /** It is made at its first use, because a signal and its reason cost more than the rest of a short hold. */
  get signal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = new AbortController();
      this.#abortIfEnded();
    }
    return this.#controller.signal;
  }

  toLease(): Lease {
    const { resource, holder, token } = this.key;
    const { issuer } = this;
    let getSignal = () => this.signal;
    const lease = withJson({
      resource,
      holder,
      token,
      issuer,
      get signal() {
        return getSignal();
      },
      set signal(signal) {
        getSignal = () => signal;
      },
      check: () => this.check(),
      headers: () => fencingHeaders({ resource, token, issuer }),
    });
    return Object.defineProperty(lease, INSPECT, { value: copy });
  }

  check(): void {
    if (!this.isLive()) this.signal.throwIfAborted();
  }

  /** The time until the deadline, which leaves a margin for late timers. */
  remainingMs(): number {
    return this.last.leaseMs - Math.min(this.ttlMs / 20, 100) - this.last.sent.elapsedMs();
  }

  untilRenewalMs(): number {
    return this.last.leaseMs / 3 - this.last.sent.elapsedMs();
  }

  /** Ends the lease if its deadline has passed, and returns whether it continues. */
  isLive(): boolean {
    if (this.maximum && this.maximum.since.elapsedMs() >= this.maximum.ms) this.endAtMaximum();
    if (this.remainingMs() <= 0) this.end("its lease was not renewed in time", this.renewalError);
    return !this.#end;
  }

  /** A loss is final, so an acknowledgement after the deadline does not count. */
  renewed(acknowledgement: Acknowledgement): void {
    if (!this.isLive()) return;
    if (this.#reporting) this.#report("renewed", this.remainingMs());
    this.last = acknowledgement;
    this.renewalError = undefined;
  }

  get isReported(): boolean {
    return this.#reporting !== undefined;
  }

  /** Reports this lease as acquired, and then all that happens to it. */
  reportTo(events: EventQueue, waitedMs: number): void {
    this.#reporting = { events, since: new Instant() };
    this.#report("acquired", waitedMs);
    this.#reportIfEnded();
  }

  reportFailedRenewal(error: unknown): void {
    if (this.#reporting && !this.#end) this.#report("renewal_failed", this.remainingMs(), error);
  }

  release(): void {
    // Past its deadline, the lease is reported as lost, even if no timer has noticed that.
    if (!this.#reporting || this.isLive()) this.end(RELEASED);
  }

  endForDetach(): void {
    this.end(DETACHED);
  }

  endAtMaximum(): void {
    this.end(`the maximum hold of ${this.maximum?.ms} ms is over`);
  }

  end(why: string, cause?: unknown): void {
    if (this.#end) return;
    this.#end = { why, cause };
    this.#reportIfEnded();
    this.onEnd?.();
    this.#abortIfEnded();
  }

  #abortIfEnded(): void {
    if (this.#end) this.#controller?.abort(this.#lossError());
  }

  #reportIfEnded(): void {
    if (!this.#end || !this.#reporting) return;
    const heldMs = this.#reporting.since.elapsedMs();
    if (this.#end.why === RELEASED || this.#end.why === DETACHED) this.#report("released", heldMs);
    else this.#report("lost", heldMs, this.#lossError());
  }

  #report(kind: EventKind, ms: number, error?: unknown): void {
    const { resource, token } = this.key;
    this.#reporting?.events.add(kind, { resource, token, durationMs: Math.max(0, ms), ttlMs: this.ttlMs, error });
  }

  #lossError(): LeaseLostError {
    const { why, cause } = this.#end!;
    return new LeaseLostError(this.key.resource, why, cause ? { cause } : {});
  }
}

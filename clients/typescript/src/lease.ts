import { Instant } from "./clock.js";
import type { EventKind, EventQueue } from "./events.js";
import { fencingHeaders } from "./guard/headers.js";
import { withJson } from "./json.js";
import { CLOSED, DETACHED, lossError, notRenewed, RELEASED, type Loss } from "./loss.js";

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
export const MARK_FAILED = Symbol.for("fencepost.markFailed");
export const MOVE_AT_MOST = Symbol.for("fencepost.moveAtMost");
export const REMAINING_MS = Symbol.for("fencepost.remainingMs");
export const RUNNING_OUT = Symbol.for("fencepost.runningOut");

/** The parts behind the client's methods of the same names, which take a lease or a group. */
export interface TimeMethods {
  [MARK_FAILED](): void;
  [MOVE_AT_MOST](atMostMs: number): void;
  [REMAINING_MS](): number;
  [RUNNING_OUT](noticeMs: number): AbortSignal;
}

/**
 * A lease with the parts behind the client's methods. No public signature may name it: programs implement `Lease` in
 * their test doubles, which must keep compiling.
 */
export interface HeldLease extends Lease, TimeMethods {
  [DETACH](keepMs: number, options?: { signal?: AbortSignal | undefined }): Promise<string>;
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

function copy(this: object): object {
  return { ...this };
}

/** The client's side of a `Lease`. */
export class Grant {
  /** Why renewals have failed since the last acknowledgement. */
  renewalError: unknown;
  /** Returns for how long this process was stalled since it sent the last acknowledged request. */
  stalledMs?: () => number;
  /** The maximum hold, once the work has started. */
  maximum?: { since: Instant; ms: number };
  /** Runs when the renewals end, before the listeners of `signal` unless those have run already. */
  onEnd?: () => void;
  #end?: Loss;
  /** Whether the renewals continue after the end, because a closing client waits for the work. */
  #isStopping = false;
  #isRevoked = false;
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

  /** The deadline is so much before the end of the lease, because timers can be late. */
  get marginMs(): number {
    return Math.min(this.ttlMs / 20, 100);
  }

  /** The time until the deadline. */
  remainingMs(): number {
    return this.last.leaseMs - this.marginMs - this.last.sent.elapsedMs();
  }

  /** The time until the deadline or the maximum hold, and zero after the end. */
  usableMs(): number {
    const ms = Math.min(this.remainingMs(), this.#untilMaximumMs());
    return this.isLive() ? Math.max(0, ms) : 0;
  }

  #untilMaximumMs(): number {
    return this.maximum ? this.maximum.ms - this.maximum.since.elapsedMs() : Infinity;
  }

  untilRenewalMs(): number {
    return this.last.leaseMs / 3 - this.last.sent.elapsedMs();
  }

  /** Ends the lease if its deadline has passed, and returns whether it continues. */
  isLive(): boolean {
    if (this.isPastMaximum) this.endAtMaximum();
    if (this.remainingMs() <= 0) this.end(notRenewed(this.ttlMs, this.stalledMs?.() ?? 0, this.renewalError));
    return !this.#end;
  }

  /** Like `isLive`, but stays true after `askToStop`. */
  isRenewed(): boolean {
    return this.isLive() || this.#isStopping;
  }

  /** Like `isRenewed`, but a revoked lease also counts, until its deadline: the next holder may wait for its release. */
  protectsWork(): boolean {
    return this.isRenewed() || (this.#isRevoked && this.remainingMs() > 0 && !this.isPastMaximum);
  }

  /** Also true if the lease had ended for another reason before. */
  get isRevoked(): boolean {
    return this.#isRevoked;
  }

  get isPastMaximum(): boolean {
    return this.#untilMaximumMs() <= 0;
  }

  /** Keeps the error of a renewal for the loss. One after the deadline has not caused it. */
  recordFailure(error: unknown): void {
    if (this.remainingMs() > 0) this.renewalError = error;
  }

  /** A loss is final, so an acknowledgement after the deadline does not count. */
  renewed(acknowledgement: Acknowledgement): void {
    if (!this.isRenewed()) return;
    if (this.#reporting && !this.#end) this.#report("renewed", this.remainingMs());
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
    if (!this.#reporting || this.isRenewed()) this.end(RELEASED);
  }

  endForDetach(): void {
    this.end(DETACHED);
  }

  endAtMaximum(): void {
    this.end({ reason: "maximum_hold", why: `the maximum hold of ${this.maximum?.ms} ms is over` });
  }

  /** Reports the lease as lost because the client closes, but lets its renewals continue until the next `end`. */
  askToStop(): void {
    if (!this.isLive()) return;
    this.#end = CLOSED;
    this.#isStopping = true;
    this.#reportIfEnded();
    this.#abortIfEnded();
  }

  end(loss: Loss): void {
    this.#isRevoked ||= loss.reason === "revoked";
    if (this.#isStopping) {
      this.#isStopping = false;
      this.onEnd?.();
    }
    if (this.#end) return;
    this.#end = loss;
    this.#reportIfEnded();
    this.onEnd?.();
    this.#abortIfEnded();
  }

  #abortIfEnded(): void {
    if (this.#end) this.#controller?.abort(lossError(this.key.resource, this.#end));
  }

  #reportIfEnded(): void {
    if (!this.#end || !this.#reporting) return;
    const heldMs = this.#reporting.since.elapsedMs();
    if (this.#end === RELEASED || this.#end === DETACHED) this.#report("released", heldMs);
    else this.#report("lost", heldMs, lossError(this.key.resource, this.#end));
  }

  #report(kind: EventKind, ms: number, error?: unknown): void {
    const { resource, token } = this.key;
    this.#reporting?.events.add(kind, { resource, token, durationMs: Math.max(0, ms), ttlMs: this.ttlMs, error });
  }
}

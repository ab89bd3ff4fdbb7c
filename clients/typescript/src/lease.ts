import { LeaseLostError } from "./errors.js";
import { fencingHeaders } from "./guard/headers.js";
import { withJson } from "./json.js";
import type { Instant } from "./time.js";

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

/** Identifies a grant in Renew and Release. It has no TTL: a delayed renewal that sets one could shorten the lease. */
export type GrantKey = Pick<Lease, "resource" | "holder" | "token">;

/** The last acknowledgement of a lease: it lasts `leaseMs` from the time at which the request was `sent`. */
export interface Acknowledgement {
  sent: Instant;
  leaseMs: number;
}

/** The client's side of a `Lease`. */
export class Grant {
  /** Why renewals have failed since the last acknowledgement. */
  renewalError: unknown;
  /** The maximum hold, once the work has started. */
  maximum?: { since: Instant; ms: number };
  readonly #ended = new AbortController();
  readonly signal: AbortSignal = this.#ended.signal;

  constructor(
    readonly key: GrantKey,
    private readonly issuer: string,
    readonly ttlMs: number,
    private last: Acknowledgement,
  ) {}

  toLease(): Lease {
    const fence = { ...this.key, issuer: this.issuer };
    const check = () => {
      if (!this.isLive()) this.signal.throwIfAborted();
    };
    return withJson({ ...fence, signal: this.signal, check, headers: () => fencingHeaders(fence) });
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
    return !this.signal.aborted;
  }

  /** A loss is final, so an acknowledgement after the deadline does not count. */
  renewed(acknowledgement: Acknowledgement): void {
    if (!this.isLive()) return;
    this.last = acknowledgement;
    this.renewalError = undefined;
  }

  endAtMaximum(): void {
    this.end(`the maximum hold of ${this.maximum?.ms} ms is over`);
  }

  end(why: string, cause?: unknown): void {
    if (!this.signal.aborted) this.#ended.abort(new LeaseLostError(this.key.resource, why, cause ? { cause } : {}));
  }
}

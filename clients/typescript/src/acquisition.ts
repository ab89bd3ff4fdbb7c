import { randomBytes } from "node:crypto";

import { status } from "@grpc/grpc-js";

import { CallFailedError, NotAcquiredError } from "./errors.js";
import { EndedHow, Issuer, LeftHow } from "./gen/fencepost/v1/issuer_pb.js";
import type { AcquireResponse, Granted, RenewOutcome } from "./gen/fencepost/v1/issuer_pb.js";
import { Grant, type GrantKey } from "./lease.js";
import type { Router } from "./router.js";
import { isRetryable, StatusError } from "./status.js";
import { Instant, sleep } from "./time.js";
import { DAY_MS } from "./validate.js";

/** A grant from the queue lasts 2 s until its first renewal, which must be enough to try several nodes. */
const CLAIM_ATTEMPT_MS = 500;
const RESTART_PAUSE_MS = 30;

export interface LockRequest {
  resource: string;
  holder: string;
  ttlMs: number;
  /** `Infinity` also outlasts outages. */
  waitMs: number;
}

/** Identifies an Acquire in Withdraw. */
interface RequestKey {
  requestId: Uint8Array;
  askedAt: { clusterId: string; appliedIndex: bigint };
  attempt: number;
}

/** Acquires one lock, and remembers what it must withdraw or release afterwards. */
export class Acquisition {
  /** Whether the release has found that an operator had revoked the grant. */
  revoked = false;
  readonly #names: { resource: string; holder: string };
  readonly #ttlMs: number;
  readonly #waitEnd: number;
  /** The request that may be queued or granted. */
  #unresolved?: RequestKey;
  #granted?: GrantKey;
  #cleanup?: Promise<void>;

  constructor(
    private readonly router: Router,
    { resource, holder, ttlMs, waitMs }: LockRequest,
  ) {
    this.#names = { resource, holder };
    this.#ttlMs = ttlMs;
    this.#waitEnd = performance.now() + waitMs;
  }

  /** Returns a live grant. Whether it succeeds or not, `cleanUp` must follow. */
  async run(signal: AbortSignal): Promise<Grant> {
    do {
      try {
        const grant = await this.#request(signal);
        if (grant?.isLive()) return grant;
      } catch (error) {
        const mayPass = error instanceof NotAcquiredError || isRetryable(error);
        if (!mayPass || this.#waitEnd !== Infinity) throw error;
      }
      await sleep(RESTART_PAUSE_MS, signal);
    } while (performance.now() < this.#waitEnd + this.router.timeoutMs);
    throw new CallFailedError(`all requests for ${this.#names.resource} expired before use; try a longer TTL`);
  }

  /** Leaves the queue and releases the grant, once. Ignores failures, because positions and leases expire. */
  cleanUp(timeoutMs?: number): Promise<void> {
    this.#cleanup ??= this.#withdrawAndRelease(timeoutMs).catch(() => {});
    return this.#cleanup;
  }

  async #withdrawAndRelease(timeoutMs?: number): Promise<void> {
    if (this.#unresolved) {
      const request = { ...this.#names, ...this.#unresolved };
      const { outcome } = await this.router.call(Issuer.method.withdraw, () => request, { timeoutMs });
      if (outcome.case === "granted") this.#record(outcome.value);
    }
    const key = this.#granted;
    if (!key) return;
    const { outcome } = await this.router.call(Issuer.method.release, () => key, { timeoutMs });
    this.revoked = outcome.case === "ended" && outcome.value.how === EndedHow.REVOKED;
  }

  /** Uses one request id. Returns nothing if the acquisition must start again. */
  async #request(signal: AbortSignal): Promise<Grant | undefined> {
    const { cluster } = this.router;
    let key: RequestKey | undefined;
    let firstSent = new Instant();
    let waitMs = this.#remainingWaitMs();
    const request = () => {
      if (!key) {
        const askedAt = { clusterId: cluster.id, appliedIndex: cluster.appliedIndex };
        key = this.#unresolved = { requestId: randomBytes(16), askedAt, attempt: 0 };
        firstSent = new Instant();
        waitMs = this.#remainingWaitMs();
      }
      key.attempt += 1;
      return { ...this.#names, ...key, ttlMs: BigInt(this.#ttlMs), waitMs: BigInt(waitMs) };
    };

    let outcome: AcquireResponse["outcome"];
    try {
      ({ outcome } = await this.router.call(Issuer.method.acquire, request, { signal, waitMs }));
    } catch (error) {
      if (!(error instanceof StatusError && error.code === status.ABORTED)) throw error;
      // TOO_OLD. The header of this response has a current log position for the next request.
      await this.router.call(Issuer.method.inspect, () => ({ resource: this.#names.resource }), { signal });
      return undefined;
    }
    if (outcome.case) this.#unresolved = undefined;
    if (outcome.case === "granted") return this.#claim(outcome.value, firstSent, signal);
    this.#throwIfFinal(outcome);
    return undefined;
  }

  /** Renews a new grant first if the start of its lease is unknown, or long ago. */
  async #claim(granted: Granted, firstSent: Instant, signal: AbortSignal): Promise<Grant | undefined> {
    const key = this.#record(granted);
    let sent = firstSent;
    let { leaseMs } = granted;
    if (granted.afterWait || granted.replayed || firstSent.elapsedMs() > this.#ttlMs / 3) {
      const request = () => {
        sent = new Instant();
        return { items: [key] };
      };
      const limits = {
        signal,
        attemptMs: CLAIM_ATTEMPT_MS,
        timeoutMs: this.router.timeoutMs + this.#remainingWaitMs(),
      };
      const outcome = (await this.router.call(Issuer.method.renew, request, limits)).outcomes[0]?.outcome;
      if (outcome?.case !== "renewed") {
        this.#throwIfFinal(outcome);
        return undefined;
      }
      leaseMs = outcome.value.leaseMs;
    }
    return new Grant(key, this.router.cluster.issuer, this.#ttlMs, { sent, leaseMs: Number(leaseMs) });
  }

  /** Returns only if this holder has merely missed its turn. */
  #throwIfFinal(outcome: AcquireResponse["outcome"] | RenewOutcome["outcome"] | undefined): void {
    const { resource } = this.#names;
    switch (outcome?.case) {
      case "held":
        throw new NotAcquiredError(resource, outcome.value.holder || undefined);
      case "left":
        if (outcome.value.how === LeftHow.DETACHED) return;
        if (outcome.value.how === LeftHow.WAITED_OUT) throw new NotAcquiredError(resource);
        throw new CallFailedError(`the request for ${resource} left the queue: ${LeftHow[outcome.value.how]}`);
      case "ended":
        if (outcome.value.how === EndedHow.EXPIRED) return;
        throw new CallFailedError(`the grant of ${resource} ended before use: ${EndedHow[outcome.value.how]}`);
      case "unknown":
        return; // The grant expired long ago, or the cluster was formed anew.
      default:
        throw new CallFailedError(`the response for ${resource} has no outcome that this client knows`);
    }
  }

  #record({ token }: Granted): GrantKey {
    if (!token?.value) throw new CallFailedError(`the grant of ${this.#names.resource} has no token`);
    this.router.cluster.observeToken(token.value);
    this.#granted = { ...this.#names, token: token.value };
    return this.#granted;
  }

  #remainingWaitMs(): number {
    return Math.min(DAY_MS, Math.max(0, Math.ceil(this.#waitEnd - performance.now())));
  }
}

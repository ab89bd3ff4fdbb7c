import { status } from "@grpc/grpc-js";

import type { RequestKey } from "./cleanup.js";
import { Instant, nowMs, sleep } from "./clock.js";
import { CallFailedError, NotAcquiredError } from "./errors.js";
import { EndedHow, Issuer, LeftHow } from "./gen/fencepost/v1/issuer_pb.js";
import type { AcquireResponse, Granted, RenewOutcome } from "./gen/fencepost/v1/issuer_pb.js";
import { Grant, type GrantKey } from "./lease.js";
import { randomId } from "./random.js";
import { isRetryable, StatusError } from "./status.js";
import type { Transport } from "./transport.js";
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

/** Acquires one lock, and remembers what it must withdraw or release afterwards. */
export class Acquisition {
  /** How long a request can keep the resource locked without this client. */
  readonly lifeMs: number;
  readonly #names: { resource: string; holder: string };
  readonly #ttlMs: number;
  readonly #waitEnd: number;
  /** The requests that may be queued or granted. */
  readonly #unresolved = new Set<RequestKey>();
  #granted?: GrantKey;

  constructor(
    private readonly transport: Transport,
    { resource, holder, ttlMs, waitMs }: LockRequest,
  ) {
    this.#names = { resource, holder };
    this.#ttlMs = ttlMs;
    this.lifeMs = ttlMs + Math.min(waitMs, DAY_MS);
    this.#waitEnd = nowMs() + waitMs;
  }

  /** Returns a live grant. Whether it succeeds or not, the caller must clean up what `remains`. */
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
    } while (nowMs() < this.#waitEnd + this.transport.timeoutMs);
    throw new CallFailedError(`all requests for ${this.#names.resource} expired before use; try a longer TTL`);
  }

  /** Returns the requests to withdraw, and the grant to release. */
  remains(): (RequestKey | GrantKey)[] {
    return this.#granted ? [...this.#unresolved, this.#granted] : [...this.#unresolved];
  }

  /** Uses one request id. Returns nothing if the acquisition must start again. */
  async #request(signal: AbortSignal): Promise<Grant | undefined> {
    const { cluster } = this.transport;
    const { resource, holder } = this.#names;
    let key: RequestKey | undefined;
    let firstSent = new Instant();
    let waitMs = this.#remainingWaitMs();
    const request = () => {
      if (!key) {
        const askedAt = { clusterId: cluster.id, appliedIndex: cluster.appliedIndex };
        key = { resource, holder, requestId: randomId(16), askedAt, attempt: 0 };
        firstSent = new Instant();
        waitMs = this.#remainingWaitMs();
      }
      key.attempt += 1;
      // V8 is many times slower if fields follow a spread.
      return { ttlMs: BigInt(this.#ttlMs), waitMs: BigInt(waitMs), ...key };
    };
    const onUnknownEffect = () => this.#unresolved.add(key!);

    let outcome: AcquireResponse["outcome"];
    try {
      ({ outcome } = await this.transport.call(Issuer.method.acquire, request, { signal, waitMs, onUnknownEffect }));
    } catch (error) {
      if (!(error instanceof StatusError && error.code === status.ABORTED) || signal.aborted) throw error;
      // TOO_OLD, so there is no grant. The header of this response has a current log position for the next request.
      this.#unresolved.delete(key!);
      await this.transport.call(Issuer.method.inspect, () => ({ resource }), { signal });
      return undefined;
    }
    if (outcome.case) this.#unresolved.delete(key!);
    else onUnknownEffect();
    if (outcome.case === "granted") return this.#claim(outcome.value, firstSent, signal);
    this.#throwIfFinal(outcome);
    return undefined;
  }

  /** Renews a new grant first if its lease is short, or if its start is unknown or long ago. */
  async #claim(granted: Granted, firstSent: Instant, signal: AbortSignal): Promise<Grant | undefined> {
    const key = this.#record(granted);
    let sent = firstSent;
    let { leaseMs } = granted;
    // With a TTL of at most 2 s, a grant from the queue already has its whole lease.
    const isShort = granted.afterWait && leaseMs !== BigInt(this.#ttlMs);
    if (isShort || granted.replayed || firstSent.elapsedMs() > this.#ttlMs / 3) {
      const request = () => {
        sent = new Instant();
        return { items: [key] };
      };
      const limits = {
        signal,
        attemptMs: CLAIM_ATTEMPT_MS,
        timeoutMs: this.transport.timeoutMs + this.#remainingWaitMs(),
      };
      const outcome = (await this.transport.call(Issuer.method.renew, request, limits)).outcomes[0]?.outcome;
      if (outcome?.case !== "renewed") {
        this.#throwIfFinal(outcome);
        return undefined;
      }
      leaseMs = outcome.value.leaseMs;
    }
    return new Grant(key, this.transport.cluster.issuer, this.#ttlMs, { sent, leaseMs: Number(leaseMs) });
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
    this.transport.cluster.observeToken(token.value);
    this.#granted = { token: token.value, ...this.#names };
    return this.#granted;
  }

  #remainingWaitMs(): number {
    return Math.min(DAY_MS, Math.max(0, Math.ceil(this.#waitEnd - nowMs())));
  }
}

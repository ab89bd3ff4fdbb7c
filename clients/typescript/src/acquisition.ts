import { status } from "@grpc/grpc-js";

import type { Claims } from "./claims.js";
import type { RequestKey } from "./cleanup.js";
import { after, Instant, nowMs, onAbort, sleep } from "./clock.js";
import { CallFailedError, NotAcquiredError } from "./errors.js";
import { EndedHow, Issuer, LeftHow, Tickets } from "./gen/fencepost/v1/issuer_pb.js";
import type { AcquireResponse, Granted, RenewOutcome } from "./gen/fencepost/v1/issuer_pb.js";
import { Grant, type GrantKey } from "./lease.js";
import { randomId } from "./random.js";
import { isRetryable, RequestEndedError, StatusError } from "./status.js";
import { checkIssuer, refusalOf, type Ticket } from "./ticket.js";
import type { CallParameters, Lane, Transport } from "./transport.js";
import { DAY_MS } from "./validate.js";

const RESTART_PAUSE_MS = 30;
/** No node reports a waiter while it claims an early grant. So it soon repeats its request. */
const EARLY_CLAIM_MS = 500;
const MISSED_TURN = new Error("the request has lost its position or its turn");

export interface LockRequest {
  resource: string;
  holder: string;
  ttlMs: number;
  /** `Infinity` also outlasts outages. */
  waitMs: number;
  timeoutMs: number;
  /** Returns the lane of the hold's next call. */
  nextLane: () => Lane;
  latest?: CallParameters["latest"];
  /** Learns that the request continues after an outage. */
  afterOutage?: (error: Error) => void;
  /** Learns of each attempt that has failed and may be retried. */
  onFailure?: (error: StatusError) => void;
}

type Outcome = AcquireResponse["outcome"] | RenewOutcome["outcome"] | undefined;

/** Acquires one lock, and remembers what it must withdraw or release afterwards. */
export class Acquisition {
  /** How long a request can keep the resource locked without this client. */
  readonly lifeMs: number;
  readonly #names: { resource: string; holder: string };
  readonly #ttlMs: number;
  #waitEnd: number;
  readonly #timeoutMs: number;
  readonly #nextLane: LockRequest["nextLane"];
  readonly #latest: LockRequest["latest"];
  readonly #afterOutage: LockRequest["afterOutage"];
  readonly #onFailure: LockRequest["onFailure"];
  /** The requests that may be queued or granted. */
  readonly #unresolved = new Set<RequestKey>();
  #granted?: GrantKey;
  /** Whether the last request has left the queue because it did not reach a node in time. */
  #wasDetached = false;

  constructor(
    private readonly transport: Transport,
    private readonly claims: Claims,
    { resource, holder, ttlMs, waitMs, timeoutMs, nextLane, latest, afterOutage, onFailure }: LockRequest,
  ) {
    this.#names = { resource, holder };
    this.#ttlMs = ttlMs;
    this.#timeoutMs = timeoutMs;
    this.#nextLane = nextLane;
    this.#latest = latest;
    this.#afterOutage = afterOutage;
    this.#onFailure = onFailure;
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
      this.#afterOutage?.(MISSED_TURN);
    } while (nowMs() < this.#waitEnd + this.#timeoutMs);
    const { resource } = this.#names;
    if (this.#wasDetached || this.transport.isUnavailable) {
      const message = `the cluster was unavailable, and no time is left to request ${resource} again`;
      throw new StatusError(message, status.UNAVAILABLE);
    }
    throw tooSlow(`all requests for ${resource} expired before use`);
  }

  /** Like `run`, but replaces the grant of `ticket`. It never starts again: a second request would be a duplicate. */
  async resume(ticket: Ticket, signal: AbortSignal): Promise<Grant> {
    let key: RequestKey | undefined;
    let firstSent = new Instant();
    const request = () => {
      checkIssuer(ticket, this.transport.cluster.issuer);
      if (!key) {
        key = this.#newKey();
        firstSent = new Instant();
      }
      key.attempt += 1;
      return { ttlMs: BigInt(this.#ttlMs), requestId: key.requestId, attempt: key.attempt, ...ticket };
    };
    const onUnknownEffect = () => this.#unresolved.add(key!);
    const limits = { signal, timeoutMs: this.#timeoutMs, onUnknownEffect };
    const { outcome } = await this.transport.call(Tickets.method.resume, request, limits);
    if (outcome.case) this.#unresolved.delete(key!);
    else onUnknownEffect();
    if (outcome.case === "refused") throw refusalOf(ticket, outcome.value.how);

    const result = outcome.case === "granted" ? await this.#claim(outcome.value, firstSent, signal) : outcome;
    if (result instanceof Grant) {
      if (result.isLive()) return result;
      // The cluster has not refused anything: this call has used the ticket up.
      throw tooSlow(`the grant of ${ticket.resource} arrived too late for its lease`);
    }
    if (result?.case === "ended") throw refusalOf(ticket, result.value.how);
    if (result?.case === "unknown") throw refusalOf(ticket);
    throw new CallFailedError(`the resume of ${ticket.resource} has the outcome ${result?.case ?? "none"}`);
  }

  /** Returns the requests to withdraw, and the grant to release. */
  remains(): (RequestKey | GrantKey)[] {
    return this.#granted ? [...this.#unresolved, this.#granted] : [...this.#unresolved];
  }

  /** Uses one request id. Returns nothing if the acquisition must start again. */
  async #request(signal: AbortSignal): Promise<Grant | undefined> {
    const { resource } = this.#names;
    let key: RequestKey | undefined;
    let firstSent = new Instant();
    let waitMs = this.#remainingWaitMs();
    const request = () => {
      if (!key) {
        key = this.#newKey();
        firstSent = new Instant();
        waitMs = this.#remainingWaitMs();
      }
      key.attempt += 1;
      // V8 is many times slower if fields follow a spread.
      return { ttlMs: BigInt(this.#ttlMs), waitMs: BigInt(waitMs), acceptsUncommitted: waitMs > 0, ...key };
    };
    const onUnknownEffect = () => this.#unresolved.add(key!);
    const limits = {
      signal,
      waitMs,
      timeoutMs: this.#timeoutMs,
      lane: this.#nextLane(),
      latest: this.#latest,
      isCandidate: this.#waitEnd === Infinity,
      onPostponed: (ms: number) => (this.#waitEnd += ms),
      afterOutage: this.#afterOutage,
      onFailure: this.#onFailure,
      onUnknownEffect,
    };

    this.#wasDetached = false;
    let outcome: AcquireResponse["outcome"];
    try {
      ({ outcome } = await this.transport.call(Issuer.method.acquire, request, limits));
      while (outcome.case === "granted" && outcome.value.uncommitted) {
        // The token may never be issued, so the cleanup must withdraw the request.
        onUnknownEffect();
        const grant = await this.#claimEarly(outcome.value, signal);
        if (grant) {
          this.#unresolved.delete(key!);
          return grant;
        }
        const rest = { waitMs: Math.max(1, this.#remainingWaitMs()), lane: "immediate" as const, isRetry: true };
        ({ outcome } = await this.transport.call(Issuer.method.acquire, request, { ...limits, ...rest }));
      }
    } catch (error) {
      if (!(error instanceof StatusError && error.code === status.ABORTED) || signal.aborted) throw error;
      // TOO_OLD, so there is no grant. The header of this response has a current log position for the next request.
      this.#unresolved.delete(key!);
      const limits = { signal, timeoutMs: this.#timeoutMs, lane: this.#nextLane() };
      await this.transport.call(Issuer.method.inspect, () => ({ resource }), limits);
      return undefined;
    }
    if (outcome.case) this.#unresolved.delete(key!);
    else onUnknownEffect();
    const result = outcome.case === "granted" ? await this.#claim(outcome.value, firstSent, signal) : outcome;
    if (result instanceof Grant) return result;
    this.#throwIfFinal(result);
    return undefined;
  }

  #newKey(): RequestKey {
    const { cluster } = this.transport;
    const { resource, holder } = this.#names;
    const askedAt = { clusterId: cluster.id, appliedIndex: cluster.appliedIndex };
    return { resource, holder, requestId: randomId(16), askedAt, attempt: 0 };
  }

  /** Renews a new grant first if its lease is short, or if its start is unknown or long ago. Returns a refusal of that. */
  async #claim(granted: Granted, firstSent: Instant, signal: AbortSignal): Promise<Grant | Outcome> {
    const key = this.#record(granted);
    let sent = firstSent;
    let { leaseMs } = granted;
    // With a TTL of at most 2 s, a grant from the queue already has its whole lease.
    const isShort = granted.afterWait && leaseMs !== BigInt(this.#ttlMs);
    if (isShort || granted.replayed || firstSent.elapsedMs() > this.#ttlMs / 3) {
      const claimed = await this.#sendClaim(key, signal);
      if (claimed.outcome?.case !== "renewed") return claimed.outcome;
      sent = claimed.sent;
      leaseMs = claimed.outcome.value.leaseMs;
    }
    return new Grant(key, this.transport.cluster.issuer, this.#ttlMs, { sent, leaseMs: Number(leaseMs) });
  }

  /** Claims a grant that is not committed yet. Returns nothing if the request must be repeated. */
  async #claimEarly(early: Granted, signal: AbortSignal): Promise<Grant | undefined> {
    const key = this.#keyOf(early);
    // As the timeout of the call, the limit would count against a node that is only slow.
    const stop = new AbortController();
    const cancelTimer = after(EARLY_CLAIM_MS, () => stop.abort());
    const unlink = onAbort(signal, () => stop.abort());
    const claimed = await this.#sendClaim(key, stop.signal).catch(() => undefined);
    cancelTimer();
    unlink();
    if (claimed?.outcome?.case !== "renewed") return undefined;
    const lease = { sent: claimed.sent, leaseMs: Number(claimed.outcome.value.leaseMs) };
    return new Grant(this.#record(early), this.transport.cluster.issuer, this.#ttlMs, lease);
  }

  #sendClaim(key: GrantKey, signal: AbortSignal): ReturnType<Claims["claim"]> {
    return this.claims.claim(key, {
      signal,
      timeoutMs: this.#timeoutMs + this.#remainingWaitMs(),
      afterOutage: this.#afterOutage,
      onFailure: this.#onFailure,
    });
  }

  /** Returns only if this holder has merely missed its turn. */
  #throwIfFinal(outcome: Outcome): void {
    const { resource } = this.#names;
    switch (outcome?.case) {
      case "held":
        throw new NotAcquiredError(resource, outcome.value.holder || undefined);
      case "left":
        this.#wasDetached = outcome.value.how === LeftHow.DETACHED;
        if (this.#wasDetached) return;
        if (outcome.value.how === LeftHow.WAITED_OUT) throw new NotAcquiredError(resource);
        throw new RequestEndedError(`the request for ${resource} left the queue: ${LeftHow[outcome.value.how]}`);
      case "ended":
        if (outcome.value.how === EndedHow.EXPIRED) return;
        throw new RequestEndedError(`the grant of ${resource} ended before use: ${EndedHow[outcome.value.how]}`);
      case "unknown":
        return; // The grant expired long ago, or the cluster was formed anew.
      default:
        throw new CallFailedError(`the response for ${resource} has no outcome that this client knows`);
    }
  }

  #keyOf({ token }: Granted): GrantKey {
    if (!token?.value) throw new CallFailedError(`the grant of ${this.#names.resource} has no token`);
    return { token: token.value, ...this.#names };
  }

  #record(granted: Granted): GrantKey {
    this.#granted = this.#keyOf(granted);
    this.transport.cluster.observeToken(this.#granted.token);
    return this.#granted;
  }

  #remainingWaitMs(): number {
    return Math.min(DAY_MS, Math.max(0, Math.ceil(this.#waitEnd - nowMs())));
  }
}

/** The code lets callers tell this from a refusal. */
function tooSlow(problem: string): StatusError {
  return new StatusError(`${problem}; try a longer TTL`, status.DEADLINE_EXCEEDED);
}

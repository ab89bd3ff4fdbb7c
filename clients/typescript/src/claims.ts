// The first renewals of grants. A grant from the queue lasts only 2 s without one.

import { abortable, after, Instant, nowMs } from "./clock.js";
import { Issuer, type RenewOutcome } from "./gen/fencepost/v1/issuer_pb.js";
import type { GrantKey } from "./lease.js";
import { BATCH_MAX } from "./renewer.js";
import type { CallParameters, Transport } from "./transport.js";

/** The 2 s must be enough to try several nodes. */
const ATTEMPT_MS = 500;
/** Beyond so many claims in progress, further ones share their calls. */
export const SINGLE_CLAIMS_MAX = 16;

type Limits = Pick<CallParameters, "afterOutage" | "onFailure"> & { signal: AbortSignal; timeoutMs: number };

interface Claimed {
  /** When the attempt was sent that has got the outcome. */
  sent: Instant;
  outcome: RenewOutcome["outcome"] | undefined;
}

/** The claims that share one Renew. */
interface Batch {
  /** Those whose callers still wait. */
  claims: Map<GrantKey, Limits>;
  stop: AbortController;
  /** Sends it without waiting for more claims. */
  start: () => void;
  results: Promise<Map<GrantKey, Claimed>>;
}

/** Sends the claims of a client. If thousands of waiters are granted at once, a call for each would take too long. */
export class Claims {
  #inProgress = 0;
  /** The batch that is not yet sent. */
  #next?: Batch;

  constructor(private readonly transport: Transport) {}

  async claim(key: GrantKey, limits: Limits): Promise<Claimed> {
    const end = nowMs() + limits.timeoutMs;
    this.#inProgress += 1;
    try {
      if (this.#inProgress > SINGLE_CLAIMS_MAX) {
        try {
          return await this.#share(key, limits);
        } catch (error) {
          // Another claim may have ended the call, because it has less time or lacks a permission.
          if (limits.signal.aborted || nowMs() >= end) throw error;
        }
      }
      const results = await this.#renew(() => [key], { ...limits, timeoutMs: Math.ceil(end - nowMs()) });
      return results.get(key)!;
    } finally {
      this.#inProgress -= 1;
    }
  }

  async #share(key: GrantKey, limits: Limits): Promise<Claimed> {
    const { claims, stop, start, results } = (this.#next ??= this.#newBatch());
    if (claims.set(key, limits).size === BATCH_MAX) start();
    try {
      return (await abortable(results, limits.signal)).get(key)!;
    } catch (error) {
      claims.delete(key);
      if (claims.size === 0) {
        stop.abort();
        start();
      }
      throw error;
    }
  }

  /** It collects the claims of this turn of the event loop. */
  #newBatch(): Batch {
    const claims: Batch["claims"] = new Map();
    const stop = new AbortController();
    let start!: () => void;
    const started = new Promise<void>((resolve) => {
      const cancelTimer = after(0, () => start());
      start = () => {
        if (this.#next?.claims === claims) this.#next = undefined;
        cancelTimer();
        resolve();
      };
    });
    const send = () =>
      this.#renew(() => [...claims.keys()], {
        signal: stop.signal,
        timeoutMs: Math.min(...[...claims.values()].map(({ timeoutMs }) => timeoutMs)),
        afterOutage: (error) => claims.forEach(({ afterOutage }) => afterOutage?.(error)),
        onFailure: (error) => claims.forEach(({ onFailure }) => onFailure?.(error)),
      });
    return { claims, stop, start, results: started.then(send) };
  }

  /** `keys` runs for each attempt. */
  async #renew(keys: () => GrantKey[], limits: Limits): Promise<Map<GrantKey, Claimed>> {
    let items: GrantKey[] = [];
    let sent!: Instant;
    const request = () => {
      items = keys();
      sent = new Instant();
      return { items };
    };
    const parameters = { lane: "immediate" as const, attemptMs: ATTEMPT_MS, isClaim: true, ...limits };
    const { outcomes } = await this.transport.call(Issuer.method.renew, request, parameters);
    return new Map(items.map((key, index) => [key, { sent, outcome: outcomes[index]?.outcome }]));
  }
}

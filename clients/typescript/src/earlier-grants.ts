// The wait of a shared lock's holder for the grants of the other side that have a lower token.

import { abortable, onAbort, within } from "./clock.js";
import { EndedHow, WatchEventKind } from "./gen/fencepost/v1/issuer_pb.js";
import type * as v1 from "./gen/fencepost/v1/issuer_pb.js";
import type { Grant } from "./lease.js";
import { endedAs } from "./loss.js";
import { POLL_MS, WATCHED_POLL_MS, type PrefixWatch } from "./prefix-watch.js";
import type { Listing, Reader } from "./reader.js";

const ENDED_HOW: Partial<Record<WatchEventKind, EndedHow>> = {
  [WatchEventKind.RELEASED]: EndedHow.RELEASED,
  [WatchEventKind.EXPIRED]: EndedHow.EXPIRED,
  [WatchEventKind.REVOKED]: EndedHow.REVOKED,
  [WatchEventKind.SUPERSEDED]: EndedHow.SUPERSEDED,
};

/** The steps that depend on the lock and its side. */
export interface WaitSteps {
  /** Begins the resources of both sides. */
  prefix: string;
  /** The read is at least as new as the grant of `afterToken`, or linearizable if that is 0. */
  readOtherSide(signal: AbortSignal, afterToken: bigint): Promise<Listing>;
  /** Throws unless the cluster renews the caller's grant. */
  renew(signal: AbortSignal): Promise<void>;
}

const tokenOf = ({ token }: v1.Grant | v1.WatchEvent) => token?.value ?? 0n;

/**
 * An earlier grant has ended only if an event ends its token, or a later read lacks it. No response of another cluster
 * counts: the transport refuses it, or first ends all leases of the old cluster.
 */
export class EarlierGrants {
  /** Those that may still be live, by token and in ascending order. */
  readonly #live = new Map<bigint, v1.Grant>();
  /** Whether a read has shown the end of any of them. */
  #reliesOnRead = false;

  constructor(
    private readonly reader: Reader,
    private readonly own: Grant,
    private readonly steps: WaitSteps,
  ) {}

  /** Returns nothing once all have ended, or the lowest one at the end of the wait. Throws the loss of `own`. */
  async wait(signal: AbortSignal): Promise<v1.Grant | undefined> {
    const stop = new AbortController();
    const listeners = [signal, this.own.signal].map((source) => onAbort(source, () => stop.abort(source.reason)));
    try {
      // Any state that has the caller's grant shows all earlier ones, so the leader needs no round trip for this read.
      const { grants, header } = await this.steps.readOtherSide(stop.signal, this.own.key.token);
      const earlier = grants.filter((grant) => tokenOf(grant) < this.own.key.token);
      earlier.sort((a, b) => Number(tokenOf(a) - tokenOf(b)));
      for (const grant of earlier) this.#live.set(tokenOf(grant), grant);
      return earlier[0] && this.reader.remainingWaitMs() > 0 ? await this.#follow(header, stop.signal) : earlier[0];
    } finally {
      for (const stopListening of listeners) stopListening();
      stop.abort();
    }
  }

  /** Watches and polls at the same time, so that a slow read delays nothing. The polls end when `signal` aborts. */
  async #follow(header: Listing["header"], signal: AbortSignal): Promise<v1.Grant | undefined> {
    const { promise: byEvent, resolve: settle } = Promise.withResolvers<void>();
    const watch = this.reader.watch(this.steps.prefix, header, (events) => {
      this.#apply(events);
      if (this.#live.size === 0) settle();
    });
    const ended = abortable(Promise.race([byEvent, this.#poll(watch, signal)]), signal);
    await within(this.reader.remainingWaitMs(), ended).finally(() => watch.close());
    const [lowest] = this.#live.values();
    // Unlike the watch, a read of the other side does not show a revocation of the caller's grant.
    if (!lowest && this.#reliesOnRead) await this.steps.renew(signal);
    return lowest;
  }

  #apply(events: v1.WatchEvent[]): void {
    for (const event of events) {
      const isOwn = tokenOf(event) === this.own.key.token;
      // An earlier holder may still work while its revocation is pending.
      const how = isOwn && event.kind === WatchEventKind.REVOCATION_PENDING ? EndedHow.REVOKED : ENDED_HOW[event.kind];
      if (how === undefined) continue;
      if (isOwn) this.own.end(endedAs(how));
      this.#live.delete(tokenOf(event));
    }
  }

  async #poll(watch: PrefixWatch, signal: AbortSignal): Promise<void> {
    for (let pauseMs = POLL_MS; this.#live.size > 0; pauseMs = Math.min(2 * pauseMs, WATCHED_POLL_MS)) {
      const jitter = 1 - Math.random() / 2;
      await watch.pause((watchWorks) => (watchWorks ? WATCHED_POLL_MS : pauseMs) * jitter, signal);
      this.reader.startPoll();
      // Without a token, because a deposed leader could show an ended grant again and again.
      const listed = new Set((await this.steps.readOtherSide(signal, 0n)).grants.map(tokenOf));
      for (const token of this.#live.keys()) {
        if (listed.has(token)) continue;
        this.#live.delete(token);
        this.#reliesOnRead = true;
      }
    }
  }
}

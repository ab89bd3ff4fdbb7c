// Tells the first waiter of a semaphore when a slot becomes free. This is only a hint, so it cannot break the limit.

import { abortable, nowMs, within } from "./clock.js";
import { Issuer, WatchEventKind, type ResponseHeader, type WatchResponse } from "./gen/fencepost/v1/issuer_pb.js";
import { GRANT_ENDS } from "./holders.js";
import type { Transport } from "./transport.js";
import { DAY_MS } from "./validate.js";

export const LIST_INTERVAL_MS = 100;
/** The same while the watch works. */
const WATCHED_LIST_INTERVAL_MS = 1000;
/** For each client. It leaves most of a node's 1,000 watches to callers that cannot poll instead. */
const WATCHES_MAX = 100;

export class SlotWatch {
  readonly #stop = new AbortController();
  readonly #freed = new Set<string>();
  #intervalMs = LIST_INTERVAL_MS;
  #wake = () => {};

  /** Watches `slots`, which begin with `prefix`, from the List that had the header `listed`. */
  constructor(
    transport: Transport,
    /** The open watches of the client. */
    open: Set<SlotWatch>,
    prefix: string,
    private readonly slots: string[],
    listed: ResponseHeader | undefined,
  ) {
    if (open.size >= WATCHES_MAX) return;
    open.add(this);
    const request = () => ({
      what: { case: "prefix" as const, value: prefix },
      after: { clusterId: listed?.clusterId, index: listed?.appliedIndex },
    });
    const onMessage = (response: WatchResponse) => this.#onMessage(response);
    const parameters = { signal: this.#stop.signal, waitMs: DAY_MS, isHint: true, onMessage };
    // It is never opened again: at a node's limit, each new watch would evict another.
    const onEnd = () => {
      open.delete(this);
      this.#intervalMs = LIST_INTERVAL_MS;
      this.#wake();
    };
    transport.call(Issuer.method.watch, request, parameters).then(onEnd, onEnd);
  }

  /** Waits for at most `limitMs`. Returns the lowest slot that has become free, or nothing if it is time for a List. */
  async nextFreed(limitMs: number, signal: AbortSignal): Promise<string | undefined> {
    const started = nowMs();
    while (this.#freed.size === 0) {
      const restMs = started + Math.min(this.#intervalMs, limitMs) - nowMs();
      if (restMs <= 0) break;
      await within(restMs, abortable(new Promise<void>((resolve) => (this.#wake = resolve)), signal));
      this.#wake(); // Removes the listener from the signal.
    }
    const lowest = this.slots.find((slot) => this.#freed.has(slot));
    this.#freed.clear();
    return lowest;
  }

  close(): void {
    this.#stop.abort();
  }

  #onMessage({ events }: WatchResponse): void {
    this.#intervalMs = WATCHED_LIST_INTERVAL_MS;
    for (const { kind, resource } of events) {
      if (kind === WatchEventKind.GRANTED) this.#freed.delete(resource);
      else if (GRANT_ENDS.includes(kind) && this.slots.includes(resource)) this.#freed.add(resource);
    }
    if (this.#freed.size > 0) this.#wake();
  }
}

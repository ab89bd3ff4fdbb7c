// Tells the first waiter of a semaphore when a slot becomes free. This is only a hint, so it cannot break the limit.

import { WatchEventKind, type ResponseHeader, type WatchEvent } from "./gen/fencepost/v1/issuer_pb.js";
import { GRANT_ENDS } from "./holders.js";
import { POLL_MS, WATCHED_POLL_MS, type PrefixWatch } from "./prefix-watch.js";
import type { Reader } from "./reader.js";

export class SlotWatch {
  readonly #freed = new Set<string>();
  readonly #watch: PrefixWatch;

  /** Watches `slots`, which begin with `prefix`, from the List that had the header `listed`. */
  constructor(
    reader: Reader,
    prefix: string,
    private readonly slots: string[],
    listed: ResponseHeader | undefined,
  ) {
    this.#watch = reader.watch(prefix, listed, (events) => this.#onEvents(events));
  }

  /** Waits for at most `limitMs`. Returns the lowest slot that has become free, or nothing if it is time for a List. */
  async nextFreed(limitMs: number, signal: AbortSignal): Promise<string | undefined> {
    const pauseMs = (watchWorks: boolean) =>
      this.#freed.size > 0 ? 0 : Math.min(watchWorks ? WATCHED_POLL_MS : POLL_MS, limitMs);
    await this.#watch.pause(pauseMs, signal);
    const lowest = this.slots.find((slot) => this.#freed.has(slot));
    this.#freed.clear();
    return lowest;
  }

  close(): void {
    this.#watch.close();
  }

  #onEvents(events: WatchEvent[]): void {
    for (const { kind, resource } of events) {
      if (kind === WatchEventKind.GRANTED) this.#freed.delete(resource);
      else if (GRANT_ENDS.includes(kind) && this.slots.includes(resource)) this.#freed.add(resource);
    }
  }
}

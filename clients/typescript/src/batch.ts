import { after, nowMs } from "./clock.js";

/** A shorter turn of the event loop shows only ordinary load. */
const BLOCKED_MS_MIN = 50;

/**
 * The calls that join the window's queue in one turn of the event loop. Starting very many can take longer than their
 * timeout. No response can be read meanwhile, so that time says nothing about the cluster.
 */
export class Batch {
  #begun = Infinity;
  #ended = -Infinity;

  /** Notes that a call has joined. The timer of the first runs before those of the deadlines, and calls `onEnd`. */
  join(onEnd: () => void): void {
    if (this.#begun < Infinity) return;
    this.#begun = nowMs();
    const end = () => {
      this.#ended = nowMs();
      onEnd();
    };
    after(0, end, true);
  }

  /** How long its start has blocked the event loop after `sinceMs`. */
  blockedMs(sinceMs: number): number {
    const ms = this.#ended - Math.max(this.#begun, sinceMs);
    return ms >= BLOCKED_MS_MIN ? ms : 0;
  }
}

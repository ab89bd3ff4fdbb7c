// A call can be slow because it waits in a node's queue, or because disks or links are slow. The first needs a smaller
// window, and the second a large one. Status tells them apart: it needs no disk, so only a node that is short of CPU
// time answers it more slowly than the fastest call.

import { nowMs } from "./clock.js";
import { SLOW_FACTOR, SLOW_TIMEOUT_MS_MAX } from "./progress.js";

/** A shorter delay may be jitter. */
const IDLE_DELAY_MS_MAX = 100;
const SAMPLE_KEPT_MS = 4000;
/** Lets the client notice that a link has become slower. */
const FASTEST_KEPT_MS = 60_000;

/** The result of one Status. Its times are by `nowMs`. */
export interface DelaySample {
  started: number;
  ended: number;
  delayMs: number;
  isCongested: boolean;
  isLeader: boolean;
}

/**
 * Estimates the queueing delay of a node as TCP Vegas does: the duration of the latest Status, minus that of the fastest
 * call. The connections to a node share it, because the timeout that asks for a sample often replaces the connection.
 */
export class QueueingDelay {
  #fastestMs = Infinity;
  #fastestAt = -Infinity;
  #latest?: DelaySample;

  /** The latest one, while it is valid. */
  get sample(): DelaySample | undefined {
    return this.#latest && nowMs() - this.#latest.ended < SAMPLE_KEPT_MS ? this.#latest : undefined;
  }

  /** The least that an attempt should get while the node is congested, and otherwise 0. */
  get timeoutMs(): number {
    const { sample } = this;
    return sample?.isCongested ? Math.min(SLOW_FACTOR * sample.delayMs, SLOW_TIMEOUT_MS_MAX) : 0;
  }

  recordCall(started: number): void {
    const now = nowMs();
    if (now - started > this.#fastestMs && now - this.#fastestAt < FASTEST_KEPT_MS) return;
    this.#fastestMs = now - started;
    this.#fastestAt = now;
  }

  /** `stalledMs` is the time in which the event loop was blocked. A smaller window would only slow such a process. */
  recordStatus(started: number, stalledMs: number, isLeader: boolean): void {
    this.recordCall(started);
    const ended = nowMs();
    const delayMs = ended - started - stalledMs - this.#fastestMs;
    // A long link also has more jitter.
    const isCongested = delayMs > IDLE_DELAY_MS_MAX + this.#fastestMs / 4;
    this.#latest = { started, ended, delayMs, isCongested, isLeader };
  }
}

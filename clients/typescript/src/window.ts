// The congestion window, as in TCP. It keeps the calls that a cluster cannot serve yet in the client, where they cost the
// nodes nothing, cannot time out, and delay no renewal. Without it, their retries would keep the cluster overloaded.

import { after, nowMs, onAbort } from "./clock.js";
import type { StatusError } from "./status.js";
import type { CallParameters, Lane } from "./transport.js";

/** The limit for attempts of new work, and that for cleanup. A node still answers a renewal behind them in time. */
export const ATTEMPTS_MAX = 64;
export const WINDOW_MIN = 4;
const WINDOW_MAX = 2 * ATTEMPTS_MAX;
/** How long the window stays small if the client has too few calls to grow it. */
const CONGESTION_KEPT_MS = 10_000;
const PERSIST_MS = 1000;
/** In the order of their admission. */
const QUEUED_LANES = ["cleanup", "begun", "new"] as const;

/** What the end of an attempt says about the cluster. */
export type Feedback =
  | "none"
  | "prompt" // Completed without a long queue: the window grows.
  | "delayed" // Completed, but more calls might lengthen a queue.
  | "late" // Completed after a long queue: the window shrinks.
  | "overloaded" // Refused: the window shrinks.
  | "failure" // The node is unavailable.
  | "timeout"; // The node has gone silent: the window collapses.

/** The right to one attempt. */
export interface Permit {
  readonly lane: Lane;
  readonly generation: number;
  /** Whether the attempt begins after a failure, with no completion since. */
  readonly isInOutage: boolean;
  hasLeft: boolean;
}

const noPermits = (): Record<Lane, number> => ({ immediate: 0, cleanup: 0, begun: 0, new: 0 });
const newQueue = () => new Set<(permit: Permit) => void>();

/** It starts at its maximum, so a healthy cluster needs no slow start. It can double or halve in one round trip. */
export class CongestionWindow {
  /** That of the last attempt, if none has completed since. */
  failure?: StatusError;
  /**
   * The one call that repeats its timeouts without waiting here. Its backoff finds the next node, or the timeout that a
   * slow cluster needs. Calls that take turns would be too slow at that.
   */
  scout?: object;
  #size = WINDOW_MAX;
  /** Those of this generation that are in use. */
  #permits = noPermits();
  /** Counts the collapses. */
  #generation = 0;
  readonly #queues = { cleanup: newQueue(), begun: newQueue(), new: newQueue() };
  #completedAt = -Infinity;
  /** The last admission in a lane that can wait. */
  #admittedAt = -Infinity;
  #shrunkAt = -Infinity;
  #isPersistDue = false;

  get hasQueue(): boolean {
    return QUEUED_LANES.some((lane) => this.#queues[lane].size > 0);
  }

  /** Whether the client has more calls than the smallest window admits. */
  get isInUse(): boolean {
    return this.#inUse > WINDOW_MIN || this.hasQueue;
  }

  get #newWork(): number {
    return this.#permits.new + this.#permits.begun;
  }

  get #inUse(): number {
    return this.#newWork + this.#permits.cleanup + this.#permits.immediate;
  }

  /** Returns a permit if the lane has room. No call is then queued in it. */
  tryEnter(lane: Lane): Permit | undefined {
    if (this.#size < WINDOW_MAX && !this.hasQueue && nowMs() - this.#shrunkAt >= CONGESTION_KEPT_MS) this.open();
    return this.#hasRoom(lane) ? this.#admit(lane) : undefined;
  }

  /**
   * Waits for a permit, and returns nothing if `timeoutMs` ends first. The time up to the last completion of another
   * attempt does not count, and is reported to `onPostponed`. Throws the reason of `signal`.
   */
  async enter(
    lane: Lane,
    timeoutMs: number,
    { signal, isBackground, onPostponed }: Pick<CallParameters, "signal" | "isBackground" | "onPostponed"> = {},
  ): Promise<Permit | undefined> {
    signal?.throwIfAborted();
    const permit = this.tryEnter(lane);
    if (permit || lane === "immediate") return permit;
    const queue = this.#queues[lane];
    const queuedAt = nowMs();
    const postponedMs = () => Math.max(0, this.#completedAt - queuedAt);
    this.#persistLater();
    return new Promise((resolve, reject) => {
      const end = (permit?: Permit) => {
        queue.delete(end);
        cancelTimer();
        stopListening();
        onPostponed?.(postponedMs());
        resolve(permit);
      };
      const review = () => {
        const restMs = queuedAt + postponedMs() + timeoutMs - nowMs();
        if (restMs > 0) cancelTimer = after(restMs, review, isBackground);
        else end();
      };
      // This timer also keeps the process alive, because the permits ahead may have no open call.
      let cancelTimer = after(timeoutMs, review, isBackground);
      const stopListening = onAbort(signal, () => {
        reject(signal?.reason as Error);
        end();
      });
      queue.add(end);
    });
  }

  /** Frees the room of an attempt, and adjusts the window. Only the first call for a permit has an effect. */
  leave(permit: Permit, feedback: Feedback, failure?: StatusError): void {
    if (permit.hasLeft) return;
    permit.hasLeft = true;
    if (feedback === "prompt" || feedback === "delayed" || feedback === "late") {
      this.failure = undefined;
      this.#completedAt = nowMs();
    } else if (feedback === "failure" || feedback === "timeout") {
      this.failure = failure;
    }
    if (permit.generation === this.#generation) {
      const inUse = this.#inUse;
      this.#permits[permit.lane] -= 1;
      // Urgent calls pass the node's queue, so they say nothing about the new work in it.
      const hasPassed = (permit.lane === "cleanup" || permit.lane === "immediate") && this.#newWork > 0;
      if (feedback !== "prompt" || !hasPassed) this.#adjust(feedback, inUse);
    }
    this.#admitQueued();
  }

  /** Restores the largest size. */
  open(): void {
    this.#size = WINDOW_MAX;
    this.#admitQueued();
  }

  #adjust(feedback: Feedback, inUse: number): void {
    if (feedback === "prompt") {
      this.#size = Math.min(this.#size + 1, WINDOW_MAX);
    } else if (feedback === "late" || feedback === "overloaded") {
      this.#shrunkAt = nowMs();
      // Only the part of the window that is in use has caused the queue.
      this.#size = Math.max(Math.min(this.#size, 2 * inUse) - 0.5, WINDOW_MIN);
    } else if (feedback === "timeout") {
      this.#shrunkAt = nowMs();
      if (this.#size === WINDOW_MIN) return;
      this.#size = WINDOW_MIN;
      // The other attempts in progress count as lost. At a dead node, they would delay the failover.
      this.#permits = noPermits();
      this.#generation += 1;
    }
  }

  #hasRoom(lane: Lane): boolean {
    const size = Math.floor(this.#size);
    if (lane === "immediate") return true;
    if (lane === "cleanup") return this.#permits.cleanup < Math.min(size, ATTEMPTS_MAX);
    return this.#inUse < size && this.#newWork < ATTEMPTS_MAX;
  }

  #admit(lane: Lane): Permit {
    this.#permits[lane] += 1;
    if (lane !== "immediate") this.#admittedAt = nowMs();
    return { lane, generation: this.#generation, isInOutage: this.failure !== undefined, hasLeft: false };
  }

  #admitFirst(lane: (typeof QUEUED_LANES)[number]): void {
    const [first] = this.#queues[lane];
    first?.(this.#admit(lane));
  }

  #admitQueued(): void {
    for (const lane of QUEUED_LANES) while (this.#queues[lane].size > 0 && this.#hasRoom(lane)) this.#admitFirst(lane);
  }

  /** Like the persist timer of TCP. Without it, a few long attempts at a dead node would hide that the cluster is back. */
  #persistLater(): void {
    if (this.#isPersistDue) return;
    this.#isPersistDue = true;
    const persist = () => {
      this.#isPersistDue = false;
      if (nowMs() - this.#admittedAt >= PERSIST_MS) for (const lane of QUEUED_LANES) this.#admitFirst(lane);
      if (this.hasQueue) this.#persistLater();
    };
    after(PERSIST_MS, persist, true);
  }
}

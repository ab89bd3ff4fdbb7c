// The congestion window, as in TCP. It keeps the calls that a cluster cannot serve yet in the client, where they cost the
// nodes nothing, cannot time out, and delay no renewal. Without it, their retries would keep the cluster overloaded.

import { status } from "@grpc/grpc-js";

import { Batch } from "./batch.js";
import { after, nowMs, onAbort } from "./clock.js";
import { isOverloaded, isRecall, isTimeout, StatusError } from "./status.js";
import type { CallParameters, Lane } from "./transport.js";

/** The limit for new work at a nearby cluster, and that for cleanup. A node still answers a renewal behind them in time. */
export const NEAR_LIMIT = 64;
const NEAR_LATENCY_MS = 10;
/** The most at any distance. */
export const FAR_LIMIT = 1024;
export const WINDOW_MIN = 4;
/** How much longer than the fastest one a call may take at a congested node. */
const QUEUEING_MS_MAX = 500;
/** A second, whose timer can be slightly early. Slow disks suffice for a shorter timeout. */
const COLLAPSE_MS = 990;
/** How long a failed attempt keeps its room, so that quick failures cause few retries. */
const FAILURE_PAUSE_MS = 100;
/** How long a client without calls keeps a small window. */
const FAILURE_KEPT_MS = 10_000;
const PERSIST_MS = 1000;
/** In the order of their admission. */
const QUEUED_LANES = ["cleanup", "begun", "new"] as const;

/** The right to one attempt. It leaves the window only once, so the result of an accepted waiter changes nothing. */
export class Permit {
  hasLeft = false;

  constructor(
    readonly window: CongestionWindow,
    readonly lane: Lane,
    readonly generation: number,
  ) {}

  /** Ends an attempt that the node has completed, or accepted. */
  complete(tookMs: number, isCongested: boolean): void {
    if (this.hasLeft) return;
    this.window.noteCompletion(this, tookMs, isCongested);
    this.free();
  }

  /** Ends an attempt that has failed at a node that completes no other calls. */
  fail(tookMs: number, error: unknown): void {
    if (this.hasLeft || !isFailure(error)) return this.free();
    this.hasLeft = true;
    this.window.noteFailure(this, tookMs, error);
    after(FAILURE_PAUSE_MS, () => this.window.vacate(this), true);
  }

  /** Ends an attempt that says nothing about the cluster. */
  free(): void {
    if (this.hasLeft) return;
    this.hasLeft = true;
    this.window.vacate(this);
  }
}

type QueueOptions = Pick<CallParameters, "signal" | "isBackground" | "onPostponed" | "latest">;

const noPermits = (): Record<Lane, number> => ({ immediate: 0, cleanup: 0, begun: 0, new: 0 });
const newQueue = () => new Set<(permit: Permit) => void>();

/**
 * It is open until a node fails or reports congestion, so that it costs a healthy cluster no round trip. Then it can
 * double or halve in one round trip, and it opens again once no call waits for it.
 */
export class CongestionWindow {
  /** That of the last attempt, if none has completed since. */
  failure?: StatusError;
  /** The one that is being started, or else the next. */
  batch = new Batch();
  #size = Infinity;
  /** Of the attempts that were completed without congestion. */
  #fastestMs?: number;
  /** Those of this generation that are in use. */
  #permits = noPermits();
  /** Counts the collapses. */
  #generation = 0;
  readonly #queues = { cleanup: newQueue(), begun: newQueue(), new: newQueue() };
  #completedAt = -Infinity;
  /** The last admission in a lane that can wait. */
  #admittedAt = -Infinity;
  #isPersistDue = false;

  get hasQueue(): boolean {
    return this.#queues.new.size + this.#queues.begun.size + this.#queues.cleanup.size > 0;
  }

  /** Whether an attempt has failed, and none has completed since. */
  get isInOutage(): boolean {
    return this.failure !== undefined && !isOverloaded(this.failure);
  }

  /** Grows with the distance, because most attempts of a distant client are on their way, and not at the node. */
  get #limit(): number {
    return Math.min(NEAR_LIMIT * Math.max(Math.floor((this.#fastestMs ?? 0) / NEAR_LATENCY_MS), 1), FAR_LIMIT);
  }

  get #newWork(): number {
    return this.#permits.new + this.#permits.begun;
  }

  get #inUse(): number {
    return this.#newWork + this.#permits.cleanup + this.#permits.immediate;
  }

  /** Returns a permit if the lane has room. No call is then queued in it. */
  tryEnter(lane: Lane): Permit | undefined {
    if (this.#size < Infinity && nowMs() - this.#admittedAt >= FAILURE_KEPT_MS) {
      this.failure = undefined;
      this.open();
    }
    return this.#hasRoom(lane) ? this.#admit(lane) : undefined;
  }

  /**
   * Waits for a permit, and returns nothing if `timeoutMs` ends or `latest` comes first. The time up to the last
   * completion of another attempt does not count, nor does the start of the call's batch. It is reported to
   * `onPostponed`. Throws the reason of `signal`.
   */
  async enter(lane: Lane, timeoutMs: number, options: QueueOptions = {}): Promise<Permit | undefined> {
    const { signal, isBackground, onPostponed, latest } = options;
    signal?.throwIfAborted();
    const permit = this.tryEnter(lane);
    if (permit || lane === "immediate") return permit;
    const queue = this.#queues[lane];
    const queuedAt = nowMs();
    const { batch } = this;
    if (!this.isInOutage) batch.join(() => (this.batch = new Batch()));
    const postponedMs = () => Math.max(batch.blockedMs(queuedAt), this.#completedAt - queuedAt);
    const restMs = () => Math.min(queuedAt + postponedMs() + timeoutMs, latest?.() ?? Infinity) - nowMs();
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
        if (restMs() > 0) cancelTimer = after(restMs(), review, isBackground);
        else end();
      };
      // This timer also keeps the process alive, because the permits ahead may have no open call.
      let cancelTimer = after(restMs(), review, isBackground);
      const stopListening = onAbort(signal, () => {
        reject(signal?.reason as Error);
        end();
      });
      queue.add(end);
    });
  }

  /** Leaves only the limits of the lanes. */
  open(): void {
    this.#size = Infinity;
    this.#admitQueued();
  }

  noteCompletion({ lane, generation }: Permit, tookMs: number, isCongested: boolean): void {
    this.failure = undefined;
    this.#completedAt = nowMs();
    if (!isCongested) this.#fastestMs = Math.min(this.#fastestMs ?? tookMs, tookMs);
    if (generation !== this.#generation) return;
    const hasPassedNewWork = (lane === "cleanup" || lane === "immediate") && this.#newWork > 0;
    if (isCongested && tookMs > (this.#fastestMs ?? 0) + QUEUEING_MS_MAX) this.#shrink();
    else if (!isCongested || !hasPassedNewWork) this.#size = this.hasQueue ? this.#size + 1 : Infinity;
  }

  noteFailure({ generation }: Permit, tookMs: number, error: StatusError): void {
    this.failure = error;
    if (generation !== this.#generation) return;
    if (!isTimeout(error) || tookMs < COLLAPSE_MS || this.#size === WINDOW_MIN) return this.#shrink();
    // The other attempts in progress count as lost. At a dead node, they would delay the failover.
    this.#size = WINDOW_MIN;
    this.#permits = noPermits();
    this.#generation += 1;
    this.#admitQueued();
  }

  /** Frees the room of a permit that has left. */
  vacate({ lane, generation }: Permit): void {
    if (generation === this.#generation) this.#permits[lane] -= 1;
    if (this.hasQueue) this.#admitQueued();
  }

  /** Starts from the part of the window that is in use, because only that has caused the queue. */
  #shrink(): void {
    this.#size = Math.max(Math.min(this.#size, 2 * this.#inUse) - 0.5, WINDOW_MIN);
  }

  #hasRoom(lane: Lane): boolean {
    const size = Math.floor(this.#size);
    if (lane === "immediate") return true;
    if (lane === "cleanup") return this.#permits.cleanup < Math.min(size, this.#limit);
    return this.#inUse < size && this.#newWork < this.#limit;
  }

  #admit(lane: Lane): Permit {
    this.#permits[lane] += 1;
    if (lane !== "immediate") this.#admittedAt = nowMs();
    return new Permit(this, lane, this.#generation);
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

function isFailure(error: unknown): error is StatusError {
  if (!(error instanceof StatusError)) return false;
  return isOverloaded(error) || isTimeout(error) || (error.code === status.UNAVAILABLE && !isRecall(error));
}

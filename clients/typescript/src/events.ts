// The events of a client, and their delivery to its listener.

import { AsyncResource } from "node:async_hooks";

import { nowMs, sleep, within } from "./clock.js";
import { withJson } from "./json.js";
import { limitedWarning } from "./warning.js";

/** Enough for a burst of tens of thousands of leases. */
export const QUEUED_MAX = 65_536;
/** When the listener has run for so long, timers and sockets have their turn. */
const TURN_MS = 1;
const CLOSE_MS = 1000;

/** Later releases may add kinds. Each "acquired" is followed by exactly one "lost" or "released". */
export type EventKind =
  "acquired" | "not_acquired" | "renewed" | "renewal_failed" | "lost" | "released" | "node_changed";

/** "busy": another holder had the lock. "unavailable": the cluster could not be reached, or had no leader. */
export type NotAcquiredReason = "busy" | "unavailable" | "other";

/** Fields that do not apply are empty, zero or `undefined`. Later releases may add fields. */
export interface Event {
  readonly kind: EventKind;
  readonly resource: string;
  readonly token: bigint;
  /**
   * - "acquired" and "not_acquired": the time since the hold began.
   * - "renewed" and "renewal_failed": the time that was left of the lease, without this renewal.
   * - "lost" and "released": the time since "acquired".
   */
  readonly durationMs: number;
  readonly ttlMs: number;
  /** For "node_changed": the IP address and port of the node that now answers. */
  readonly node: string;
  /**
   * For "renewal_failed", and for "not_acquired" after a failure or a cancellation. For "lost", it is the
   * `LeaseLostError`, which has the reason of the loss.
   */
  readonly error: unknown;
  /** For "not_acquired". */
  readonly reason?: NotAcquiredReason | undefined;
}

/** If it returns a promise, the next event waits for that. Its errors become process warnings. */
export type Listener = (event: Event) => unknown;

/** Passes events to the listener in order, and never within the call that reports them. */
export class EventQueue {
  readonly #listener: Listener;
  readonly #queued = new Set<Event>();
  readonly #warnOfDrop = limitedWarning(`the listener is ${QUEUED_MAX} events behind; new events are dropped`);
  readonly #warnOfFailure = limitedWarning("the listener has failed");
  #delivering?: Promise<void>;
  #closed = false;

  constructor(listener: Listener) {
    // Otherwise, it would run in the AsyncLocalStorage context of an unrelated hold.
    this.#listener = AsyncResource.bind(listener, "FencepostListener", null);
  }

  add(
    kind: EventKind,
    { resource = "", token = 0n, durationMs = 0, ttlMs = 0, node = "", error, reason }: Partial<Event>,
  ): void {
    if (this.#queued.size >= QUEUED_MAX) return this.#warnOfDrop();
    this.#queued.add({ kind, resource, token, durationMs, ttlMs, node, error, reason });
    this.#delivering ??= this.#deliver();
  }

  /** Waits a limited time, because the listener may be the caller. The rest does not keep the process alive. */
  async close(): Promise<void> {
    this.#closed = true;
    if (this.#delivering) await within(CLOSE_MS, this.#delivering);
  }

  async #deliver(): Promise<void> {
    let turnEnd = -Infinity;
    // The loop also reaches the events that are added while it runs.
    for (const event of this.#queued) {
      if (nowMs() >= turnEnd) {
        await sleep(0, undefined, this.#closed);
        turnEnd = nowMs() + TURN_MS;
      }
      this.#queued.delete(event);
      try {
        await this.#listener(withJson(event));
      } catch (error) {
        this.#warnOfFailure(error);
      }
    }
    this.#delivering = undefined;
  }
}

// What distinguishes a slow node from one that is dead, frozen or cut off: it still completes calls.

import type { DescMethod } from "@bufbuild/protobuf";

import { nowMs } from "./clock.js";
import { Cluster } from "./gen/fencepost/v1/cluster_pb.js";
import { Guard, type AdmitResponse } from "./gen/fencepost/v1/guard_pb.js";

/** How long a completed call shows that its node is alive. */
const RECENT_MS = 500;
/** How long the progress of a node can extend an attempt. */
export const SLOW_TIMEOUT_MS_MAX = 5000;
/** The longest silence that a slow node gets for an urgent call. Others wait for the lock. */
export const URGENT_TIMEOUT_MS_MAX = 2000;
const LATENCY_KEPT_MS = 10_000;
const TIMEOUT_PER_LATENCY = 2;

/** Whether the response of a unary call needs the leader. A node that is cut off gives the others too. */
export function isCompletion(method: DescMethod, response: unknown): boolean {
  if (method === Guard.method.admit) return (response as AdmitResponse).outcome.case === "admitted";
  return method !== Cluster.method.status;
}

/** The calls that a connection or a stream has completed. All times are by `nowMs`. */
export class Progress {
  #completedAt = -Infinity;
  /** When the newest completed call was sent. */
  #newest = -Infinity;

  note(started: number): void {
    this.#completedAt = nowMs();
    this.#newest = Math.max(this.#newest, started);
  }

  /** Whether it has just completed a call. One before `sinceMs` says nothing about an attempt that began then. */
  isCompleting(sinceMs = -Infinity): boolean {
    return this.#completedAt > Math.max(sinceMs, nowMs() - RECENT_MS);
  }

  /** When an attempt times out. Each completion restarts its timer, as an acknowledgment restarts that of TCP. */
  expiry(started: number, timeoutMs: number): number {
    return Math.max(started, this.#completedAt) + timeoutMs;
  }

  /** Whether a call that was sent well after an attempt has completed, which RACK takes for a loss in TCP. */
  hasOvertaken(started: number, timeoutMs: number): boolean {
    return this.#newest > started + timeoutMs / 2;
  }
}

/** The duration of a client's latest completed call without a wait. Slow commits make every node slow. */
export class Latency {
  #durationMs = 0;
  #notedAt = -Infinity;

  /** The least that the next attempt should get. */
  get timeoutMs(): number {
    if (nowMs() - this.#notedAt >= LATENCY_KEPT_MS) return 0;
    return Math.min(TIMEOUT_PER_LATENCY * this.#durationMs, SLOW_TIMEOUT_MS_MAX);
  }

  note(durationMs: number): void {
    this.#notedAt = nowMs();
    this.#durationMs = durationMs;
  }
}

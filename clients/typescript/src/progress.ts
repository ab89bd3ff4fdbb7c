// What distinguishes a slow node from one that is dead, frozen or cut off: it still completes calls.

import type { DescMethod } from "@bufbuild/protobuf";

import { nowMs } from "./clock.js";
import { Cluster } from "./gen/fencepost/v1/cluster_pb.js";
import { Guard, type AdmitResponse } from "./gen/fencepost/v1/guard_pb.js";

/** How long a completed call shows that its node is alive. */
const RECENT_MS = 500;
/** So many times the last gap between completions, or the last queueing delay, is how long the next may take. */
export const SLOW_FACTOR = 4;
/** How long the progress of a node can extend an attempt. */
export const SLOW_TIMEOUT_MS_MAX = 5000;
/** The longest silence that a slow node gets for an urgent call. Others wait for the lock. */
export const URGENT_TIMEOUT_MS_MAX = 2000;
const LATENCY_KEPT_MS = 10_000;
const TIMEOUT_PER_LATENCY = 1.5;

/** Whether the response of a unary call needs the leader. A node that is cut off gives the others too. */
export function isCompletion(method: DescMethod, response: unknown): boolean {
  if (method === Guard.method.admit) return (response as AdmitResponse).outcome.case === "admitted";
  return method !== Cluster.method.status;
}

/** The calls that a connection or a stream has completed. All times are by `nowMs`. */
export class Progress {
  /** When the newest completed call of new work was sent. */
  newestWork = -Infinity;
  /** The same for urgent calls. */
  newestUrgent = -Infinity;
  #completedAt = -Infinity;
  /** A node with slow disks, or one that is short of CPU time, completes its calls in clumps. */
  #clumpDueAt = -Infinity;
  #allowedGapMs = 0;

  /** The duration of a call that `waits` for a lock says nothing. */
  record(started: number, waits: boolean, isUrgent = false): void {
    const now = nowMs();
    const allowedMs = Math.min(SLOW_FACTOR * (now - Math.max(started, this.#completedAt)), SLOW_TIMEOUT_MS_MAX);
    if (!waits && now + allowedMs >= this.#clumpDueAt) {
      this.#allowedGapMs = allowedMs;
      this.#clumpDueAt = now + allowedMs;
    }
    this.#completedAt = now;
    if (isUrgent) this.newestUrgent = Math.max(this.newestUrgent, started);
    else this.newestWork = Math.max(this.newestWork, started);
  }

  /** Whether it has just completed a call. One before `sinceMs` says nothing about an attempt that began then. */
  isRecent(sinceMs = -Infinity): boolean {
    return this.#completedAt > Math.max(sinceMs, nowMs() - RECENT_MS);
  }

  /** Also allows for clumps. It does not for a probe or a waiter, which must reach another node in time. */
  isAlive(sinceMs: number, isProbed: boolean): boolean {
    return this.isRecent(sinceMs) || (!isProbed && this.#allowedGapMs > RECENT_MS && nowMs() < this.#clumpDueAt);
  }

  /** When an attempt times out. Each completion restarts its timer, as an acknowledgment restarts that of TCP. */
  expiry(started: number, timeoutMs: number, isUrgent: boolean): number {
    const restarted = Math.max(started, this.#completedAt);
    const clumpDueAt = Math.min(this.#clumpDueAt, isUrgent ? restarted + URGENT_TIMEOUT_MS_MAX : Infinity);
    return Math.max(restarted + timeoutMs, clumpDueAt);
  }

  /** Whether a call that was sent well after an attempt has completed, which RACK takes for a loss in TCP. */
  hasOvertaken(started: number, timeoutMs: number): boolean {
    return Math.max(this.newestWork, this.newestUrgent) > started + timeoutMs / 2;
  }
}

/** The duration of a client's latest completed call without a wait. Slow commits make every node slow. */
export class Latency {
  #durationMs = 0;
  #recordedAt = -Infinity;

  /** The least that the next attempt should get. */
  get timeoutMs(): number {
    if (nowMs() - this.#recordedAt >= LATENCY_KEPT_MS) return 0;
    return Math.min(TIMEOUT_PER_LATENCY * this.#durationMs, SLOW_TIMEOUT_MS_MAX);
  }

  record(started: number): void {
    this.#recordedAt = nowMs();
    this.#durationMs = this.#recordedAt - started;
  }
}

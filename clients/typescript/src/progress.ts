// What distinguishes a slow node from one that is dead, frozen or cut off: it still completes calls.

import type { DescMethod } from "@bufbuild/protobuf";

import { nowMs } from "./clock.js";
import { Cluster } from "./gen/fencepost/v1/cluster_pb.js";
import { Guard, type AdmitResponse } from "./gen/fencepost/v1/guard_pb.js";

const RECENT_MS = 500;
const SLOW_CALL_MS = 250;
const DURATION_KEPT_MS = 10_000;
/** A node refuses a call that has waited for half of its timeout, so this lets the delay double. */
const TIMEOUT_PER_DURATION = 4;
const TIMEOUT_MS_MAX = 5000;

/** Whether the response of a unary call needs the leader. A node that is cut off gives the others too. */
export function isCompletion(method: DescMethod, response: unknown): boolean {
  if (method === Guard.method.admit) return (response as AdmitResponse).outcome.case === "admitted";
  return method !== Cluster.method.status;
}

/** When a connection or a stream last completed a call. */
export class Progress {
  #completedAt = -Infinity;
  #slowUntil = -Infinity;

  record(started: number, waits: boolean): void {
    const now = (this.#completedAt = nowMs());
    if (waits || now - started <= SLOW_CALL_MS) return;
    this.#slowUntil = Math.max(this.#slowUntil, now + Math.min(TIMEOUT_PER_DURATION * (now - started), TIMEOUT_MS_MAX));
  }

  /**
   * Whether a timeout means that the node is slow. If it is short of CPU time, its responses come in clumps that are
   * seconds apart, so a slow completion counts for longer. It does not for a probe, or a waiter that fails with it.
   */
  excuses(sinceMs: number, isProbed: boolean): boolean {
    return this.isRecent(sinceMs) || (!isProbed && nowMs() < this.#slowUntil);
  }

  /** Whether it has just completed a call. One before `sinceMs` says nothing about an attempt that began then. */
  isRecent(sinceMs = -Infinity): boolean {
    return this.#completedAt > Math.max(sinceMs, nowMs() - RECENT_MS);
  }
}

/** The timeout that new work needs at one node. It follows the duration of the latest attempt there. */
export class AdaptiveTimeout {
  #durationMs = 0;
  #recordedAt = -Infinity;

  /** 0 without a recent attempt. */
  get ms(): number {
    if (nowMs() - this.#recordedAt > DURATION_KEPT_MS) return 0;
    return Math.min(TIMEOUT_PER_DURATION * this.#durationMs, TIMEOUT_MS_MAX);
  }

  /** Learns from an attempt that has just ended. */
  record(started: number, atLeastMs = 0): void {
    this.#recordedAt = nowMs();
    this.#durationMs = Math.max(this.#recordedAt - started, atLeastMs);
  }
}

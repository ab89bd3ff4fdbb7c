// Turns the results of attempts into feedback for the window.

import { status } from "@grpc/grpc-js";

import { after, nowMs } from "./clock.js";
import type { AttemptObserver, Connection } from "./connection.js";
import { DelaySampler } from "./delay-sampler.js";
import type { Attempt } from "./retries.js";
import { isOverloaded, isRecall, isTimeout, StatusError } from "./status.js";
import { CongestionWindow, type Feedback, type Permit } from "./window.js";

/** A call that takes no longer has met no queue that matters. */
const PROMPT_MS = 250;
/** Leaves time for a claim, and for the probes of a waiter. */
const LATE_MS = 500;
/** A second, whose timer can be slightly early. Slow disks suffice for a shorter timeout. */
const COLLAPSE_MS = 990;
/** The age at which a slow call measures the queueing delay again. */
const SAMPLE_REFRESH_MS = 2000;
/** How often the client looks at its unanswered requests. Most responses come sooner. */
const ACCEPTANCE_INTERVAL_MS = 40;
/** The same for measurements at a congested node. */
const CONGESTED_INTERVAL_MS = 500;
const ACCEPTANCE_MS_MAX = 2000;

/** A request that may get no response for long: a waiter, or one whose caller has left. */
interface UnansweredRequest {
  permit: Permit;
  connection: Connection;
  started: number;
}

export class CongestionControl {
  readonly window = new CongestionWindow();
  readonly sampler = new DelaySampler();
  /** A review is due unless it is empty. */
  #unanswered: UnansweredRequest[] = [];

  /** Follows one attempt. Once that is sent, the observer takes care of its permit. */
  observe(attempt: Attempt, waits: boolean, signal: AbortSignal | undefined): AttemptObserver {
    const { permit, started } = attempt;
    return {
      onSent: (connection) => {
        attempt.connection = connection;
        this.sampler.ref();
        if (permit && waits) this.#leaveWhenAccepted({ permit, connection, started });
      },
      onEnd: (connection, error) => {
        if (signal?.aborted) {
          // The node still has the request. Callers with short deadlines would otherwise have no limit.
          if (permit && !waits) this.#leaveWhenAccepted({ permit, connection, started });
        } else if (error) {
          const isSlow = isTimeout(error) && connection.progress.isAlive(started, waits);
          // A late answer shows that the node is only slow.
          if (isTimeout(error) && !isSlow) this.sampler.measure(connection);
          const failure = error instanceof StatusError && !isSlow ? error : undefined;
          if (permit) this.window.leave(permit, failure ? judgeFailure(failure, started) : "none", failure);
        } else if (permit && !permit.hasLeft) {
          this.window.leave(permit, this.#judgeCompletion(connection, started));
        }
        this.sampler.unref();
      },
    };
  }

  /** Judges an attempt that the node has completed, or accepted, just now. */
  #judgeCompletion(connection: Connection, started: number): Feedback {
    const now = nowMs();
    const tookMs = now - started;
    if (tookMs <= PROMPT_MS) return "prompt";
    // The size of the window makes no difference, so no Status is needed.
    if (!this.window.isInUse) return "delayed";
    // Status does not see the queue of a node's turns, but urgent calls pass it.
    const wasPassed = connection.progress.newestUrgent > now - tookMs / 4;
    if (!wasPassed) {
      const { sample } = connection.delay;
      if (!sample || now - sample.ended >= SAMPLE_REFRESH_MS) this.sampler.measure(connection);
      if (!sample) return "delayed";
      if (!sample.isCongested) return "prompt";
    }
    return tookMs > LATE_MS ? "late" : "delayed";
  }

  #leaveWhenAccepted(request: UnansweredRequest): void {
    if (this.#unanswered.push(request) === 1) after(ACCEPTANCE_INTERVAL_MS, () => this.#reviewUnanswered(), true);
  }

  #reviewUnanswered(): void {
    for (const request of this.#unanswered) if (!request.permit.hasLeft) this.#review(request);
    this.#unanswered = this.#unanswered.filter(({ permit }) => !permit.hasLeft);
    if (this.#unanswered.length > 0) after(ACCEPTANCE_INTERVAL_MS, () => this.#reviewUnanswered(), true);
  }

  /**
   * No node acknowledges a request, but a node starts new work in order. So it has accepted a request once it completes
   * new work that was sent later, or answers a later Status without a queueing delay.
   */
  #review({ permit, connection, started }: UnansweredRequest): void {
    const now = nowMs();
    const { sample } = connection.delay;
    const hasLaterStatus = sample !== undefined && sample.started > started;
    if ((hasLaterStatus && !sample.isCongested) || connection.progress.newestWork > started) {
      this.window.leave(permit, this.#judgeCompletion(connection, started));
    } else if (now - started >= ACCEPTANCE_MS_MAX) {
      // If the node answers, the calls behind keep their time.
      this.window.leave(permit, hasLaterStatus ? "delayed" : "none");
    } else if (now - started >= ACCEPTANCE_INTERVAL_MS && this.window.hasQueue) {
      // Without a queue in the window, the probes of the waiters suffice. A congested node gets no more than those.
      if (!sample?.isCongested || now - sample.ended >= CONGESTED_INTERVAL_MS) this.sampler.measure(connection);
    }
  }
}

function judgeFailure(error: StatusError, started: number): Feedback {
  if (isOverloaded(error)) return "overloaded";
  if (isTimeout(error)) return nowMs() - started >= COLLAPSE_MS ? "timeout" : "failure";
  return error.code === status.UNAVAILABLE && !isRecall(error) ? "failure" : "none";
}

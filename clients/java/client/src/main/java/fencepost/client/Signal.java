package fencepost.client;

import io.grpc.Status;

/**
 * What the end of an attempt tells the {@link Window} about the cluster.
 *
 * <p>A call can be slow because it waits in a node's queue, or because disks or links are slow. The
 * first needs a smaller window, and the second a large one. The {@link QueueingDelay} tells them
 * apart.
 */
enum Signal {
  NONE,
  /** Completed without a long queue: the window grows. */
  PROMPT,
  /** Completed, but more calls might lengthen a queue. */
  DELAYED,
  /** Completed after a long queue: the window shrinks. */
  LATE,
  /** Refused: the window shrinks. */
  OVERLOADED,
  /** The node is unavailable. */
  FAILURE,
  /** The node has gone silent: the window collapses. */
  TIMEOUT;

  /** A call that takes no longer has met no queue that matters. */
  private static final long PROMPT_MS = 250;

  /** Leaves time for a claim, and for the probes of a waiter. */
  private static final long LATE_MS = 500;

  boolean isProgress() {
    return this == PROMPT || this == DELAYED || this == LATE;
  }

  /** Judges an attempt that its node has just completed or accepted. */
  static Signal ofCompletion(Attempt<?, ?> attempt, Window window) {
    long tookMs = attempt.limit.elapsedMs();
    if (tookMs <= PROMPT_MS) {
      return PROMPT;
    }
    if (!window.isInUse()) {
      return DELAYED; // Its size makes no difference, so no Status is needed.
    }
    Connection connection = attempt.connection();
    // Status does not see the queue of a node's turns, which urgent calls pass.
    if (!connection.progress.hasUrgentCallFromLast(tookMs / 4)) {
      QueueingDelay.Sample sample = connection.delay.sample();
      if (sample == null || sample.ageMs() >= QueueingDelay.REFRESH_MS) {
        connection.measureDelay();
      }
      if (sample == null) {
        return DELAYED;
      }
      if (!sample.isCongested()) {
        return PROMPT;
      }
    }
    return tookMs > LATE_MS ? LATE : DELAYED;
  }

  static Signal ofFailure(Attempt<?, ?> attempt, CallFailedException failure) {
    if (failure.isOverload()) {
      return OVERLOADED;
    }
    if (!failure.isTimeout()) {
      return failure.code() == Status.Code.UNAVAILABLE && !failure.isRecall() ? FAILURE : NONE;
    }
    if (attempt.isTimeoutExcused()) {
      return NONE;
    }
    // Slow disks suffice for a shorter timeout.
    return attempt.limit.elapsedMs() >= Calls.ATTEMPT_MS ? TIMEOUT : FAILURE;
  }
}

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

/**
 * When a connection or a stream last completed a call that needs the leader. Other responses do not
 * count, because a node that is cut off from its cluster sends them too.
 */
final class Progress {
  private static final long RECENT_NANOS = MILLISECONDS.toNanos(500);
  private static final long SLOW_CALL_NANOS = MILLISECONDS.toNanos(250);
  private static final long SLOW_NANOS_MAX = MILLISECONDS.toNanos(5_000);

  private volatile long completedNanos = System.nanoTime() - RECENT_NANOS;
  private volatile long slowUntilNanos = System.nanoTime();

  synchronized void noteCompletion(Attempt<?, ?> attempt) {
    completedNanos = System.nanoTime();
    long tookNanos = completedNanos - attempt.startNanos;
    long untilNanos = completedNanos + Math.min(4 * tookNanos, SLOW_NANOS_MAX);
    if (attempt.probeMs == 0 && tookNanos > SLOW_CALL_NANOS && untilNanos - slowUntilNanos > 0) {
      slowUntilNanos = untilNanos;
    }
  }

  /** A node that is short of CPU time sends its responses in clumps that are seconds apart. */
  boolean isSlow() {
    return slowUntilNanos - System.nanoTime() > 0;
  }

  boolean isRecent() {
    return System.nanoTime() - completedNanos < RECENT_NANOS;
  }

  /** A quick completion before the attempt began says nothing: the node may have frozen since. */
  boolean isRecentDuring(Attempt<?, ?> attempt) {
    return completedNanos - attempt.startNanos > 0 && isRecent();
  }

  /**
   * Returns whether a timeout of the attempt means that the node is slow, and not that it has
   * failed. The timeout of a waiter is that of a probe, which a slow completion does not excuse.
   */
  boolean excuses(Attempt<?, ?> attempt) {
    return isRecentDuring(attempt) || (attempt.probeMs == 0 && isSlow());
  }
}

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

/**
 * The calls that a connection or a stream has completed. Only those that need the leader count,
 * because a node that is cut off from its cluster answers the others too.
 */
final class Progress {
  private static final long RECENT_NANOS = MILLISECONDS.toNanos(500);
  private static final long GAP_MAX_NANOS = MILLISECONDS.toNanos(Timeouts.SLOW_MAX_MS);

  /** As the initial value of the times, this is too long ago to matter. */
  private final long neverNanos = System.nanoTime() - MILLISECONDS.toNanos(Limits.DAY_MS);

  private volatile long completedNanos = neverNanos;

  // When the newest completed call of new work was sent, and the newest urgent one.
  private volatile long newestWorkNanos = neverNanos;
  private volatile long newestUrgentNanos = neverNanos;

  // A node with slow disks, or one that is short of CPU time, completes its calls in clumps.
  private long allowedGapNanos;
  private long clumpDueNanos = neverNanos;

  synchronized void noteCompletion(Attempt<?, ?> attempt) {
    long nowNanos = System.nanoTime();
    long gapNanos = nowNanos - later(attempt.startNanos, completedNanos);
    long allowedNanos = Math.min(Timeouts.SLOW_FACTOR * gapNanos, GAP_MAX_NANOS);
    // The duration of a call that may have waited for a lock says nothing.
    if (!attempt.waits() && nowNanos + allowedNanos - clumpDueNanos >= 0) {
      allowedGapNanos = allowedNanos;
      clumpDueNanos = nowNanos + allowedNanos;
    }
    completedNanos = nowNanos;
    if (attempt.isUrgent) {
      newestUrgentNanos = later(newestUrgentNanos, attempt.startNanos);
    } else {
      newestWorkNanos = later(newestWorkNanos, attempt.startNanos);
    }
  }

  boolean isRecent() {
    return System.nanoTime() - completedNanos < RECENT_NANOS;
  }

  /** A quick completion before the attempt began says nothing: the node may have frozen since. */
  boolean isRecentDuring(Attempt<?, ?> attempt) {
    return completedNanos - attempt.startNanos > 0 && isRecent();
  }

  /** Returns whether the node completes its calls in clumps, and the next one is not due yet. */
  synchronized boolean awaitsClump() {
    return allowedGapNanos > RECENT_NANOS && clumpDueNanos - System.nanoTime() > 0;
  }

  /**
   * Returns whether a timeout of the attempt means that the node is slow, and not that it has
   * failed. Clumps do not count for a waiter, which must reach another node in time.
   */
  boolean excuses(Attempt<?, ?> attempt) {
    return isRecentDuring(attempt) || (!attempt.waits() && awaitsClump());
  }

  /**
   * Returns the time until the attempt times out. Each completion restarts its timer, as an
   * acknowledgment restarts the retransmission timer of TCP.
   */
  synchronized long untilTimeoutMs(Attempt<?, ?> attempt) {
    long restartedNanos = later(attempt.startNanos, completedNanos);
    long clumpMs = NANOSECONDS.toMillis(clumpDueNanos - restartedNanos);
    long allowedMs = attempt.isUrgent ? Math.min(clumpMs, Timeouts.URGENT_MAX_MS) : clumpMs;
    long silentMs = NANOSECONDS.toMillis(System.nanoTime() - restartedNanos);
    return Math.max(attempt.silenceMs, allowedMs) - silentMs;
  }

  /** Returns whether a much later call has completed, which TCP's RACK takes for a loss. */
  boolean hasOvertaken(Attempt<?, ?> attempt) {
    long laterNanos = later(newestWorkNanos, newestUrgentNanos) - attempt.startNanos;
    return laterNanos > MILLISECONDS.toNanos(attempt.silenceMs / 2);
  }

  boolean hasNewWorkAfter(Attempt<?, ?> attempt) {
    return newestWorkNanos - attempt.startNanos > 0;
  }

  boolean hasUrgentCallFromLast(long ms) {
    return System.nanoTime() - newestUrgentNanos < MILLISECONDS.toNanos(ms);
  }

  private static long later(long nanos, long otherNanos) {
    return nanos - otherNanos > 0 ? nanos : otherNanos;
  }
}

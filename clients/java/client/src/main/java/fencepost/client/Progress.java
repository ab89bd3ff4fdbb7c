package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

/**
 * The calls that a connection or a stream has completed. Only those that need the leader count,
 * because a node that is cut off from its cluster answers the others too.
 */
final class Progress {
  private static final long RECENT_NANOS = MILLISECONDS.toNanos(500);

  /** Its initial value is too long ago to matter. */
  private volatile long completedNanos = System.nanoTime() - MILLISECONDS.toNanos(Limits.DAY_MS);

  /** When the newest completed call was sent. */
  private volatile long newestNanos = completedNanos;

  synchronized void noteCompletion(Attempt<?, ?> attempt) {
    completedNanos = System.nanoTime();
    newestNanos = later(newestNanos, attempt.startNanos);
  }

  boolean isRecent() {
    return System.nanoTime() - completedNanos < RECENT_NANOS;
  }

  /** A quick completion before the attempt began says nothing: the node may have frozen since. */
  boolean isRecentDuring(Attempt<?, ?> attempt) {
    return completedNanos - attempt.startNanos > 0 && isRecent();
  }

  /**
   * Returns the time until the attempt times out. Each completion restarts its timer, as an
   * acknowledgment restarts the retransmission timer of TCP.
   */
  long untilTimeoutMs(Attempt<?, ?> attempt) {
    long restartedNanos = later(attempt.startNanos, completedNanos);
    return attempt.silenceMs - NANOSECONDS.toMillis(System.nanoTime() - restartedNanos);
  }

  /** Returns whether a much later call has completed, which TCP's RACK takes for a loss. */
  boolean hasOvertaken(Attempt<?, ?> attempt) {
    return newestNanos - attempt.startNanos > MILLISECONDS.toNanos(attempt.silenceMs / 2);
  }

  private static long later(long nanos, long otherNanos) {
    return nanos - otherNanos > 0 ? nanos : otherNanos;
  }
}

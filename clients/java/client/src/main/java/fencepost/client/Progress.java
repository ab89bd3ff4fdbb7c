package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

/**
 * When a connection or a stream last completed a call that needs the leader. Other responses do not
 * count, because a node that is cut off from its cluster sends them too.
 */
final class Progress {
  private static final long RECENT_NANOS = MILLISECONDS.toNanos(500);

  private volatile long completedNanos = System.nanoTime() - RECENT_NANOS;

  void noteCompletion() {
    completedNanos = System.nanoTime();
  }

  boolean isRecent() {
    return System.nanoTime() - completedNanos < RECENT_NANOS;
  }

  /**
   * Returns whether a timeout of the attempt means that the node is slow, and not that it has
   * failed. A completion before the attempt began says nothing: the node may have frozen since.
   */
  boolean excuses(Attempt<?, ?> attempt) {
    return completedNanos - attempt.startNanos > 0 && isRecent();
  }
}

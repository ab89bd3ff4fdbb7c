package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.grpc.Status;
import java.util.concurrent.Semaphore;

/** Limits the attempts in progress, so that a burst cannot delay renewals or time itself out. */
final class CallLimit {
  /** Enough to fill a node's batches, and few enough that a busy machine answers them in time. */
  static final int ATTEMPTS_MAX = 128;

  private final Semaphore permits = new Semaphore(ATTEMPTS_MAX, true);
  private volatile long progressNanos = System.nanoTime();

  /** Waits for a turn. The wait counts towards the deadline only while no call ahead succeeds. */
  void enter(Deadline deadline) throws InterruptedException {
    long fromNanos = System.nanoTime();
    while (true) {
      boolean entered = permits.tryAcquire(deadline.remainingMs(), MILLISECONDS);
      long untilNanos = progressNanos;
      if (untilNanos - fromNanos > 0) {
        deadline.postpone(NANOSECONDS.toMillis(untilNanos - fromNanos));
        fromNanos = untilNanos;
      }
      if (entered) {
        return;
      }
      if (deadline.hasPassed()) {
        throw new CallFailedException(
            Status.DEADLINE_EXCEEDED, "no node has answered the earlier calls of this client");
      }
    }
  }

  void leave(boolean succeeded) {
    if (succeeded) {
      progressNanos = System.nanoTime();
    }
    permits.release();
  }
}

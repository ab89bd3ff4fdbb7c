package fencepost.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

/** The end of a timeout, on the monotonic clock. Leases use {@link Moment} instead. */
final class Deadline {
  private final long startNanos = System.nanoTime();
  private volatile long lengthMs;

  private Deadline(long lengthMs) {
    this.lengthMs = lengthMs;
  }

  static Deadline after(long ms) {
    return new Deadline(ms);
  }

  /** Excludes a time from the timeout. Only the thread that makes the call may do this. */
  void postpone(long ms) {
    lengthMs += ms;
  }

  long elapsedMs() {
    return NANOSECONDS.toMillis(System.nanoTime() - startNanos);
  }

  long remainingMs() {
    return Math.max(0, lengthMs - elapsedMs());
  }

  boolean hasPassed() {
    return remainingMs() == 0;
  }
}

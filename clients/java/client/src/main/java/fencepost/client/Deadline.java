package fencepost.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

/** The end of a timeout, on the monotonic clock. Leases use {@link Moment} instead. */
record Deadline(long startNanos, long lengthMs) {
  static Deadline after(long ms) {
    return new Deadline(System.nanoTime(), ms);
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

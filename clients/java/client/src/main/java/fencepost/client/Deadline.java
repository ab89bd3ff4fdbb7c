package fencepost.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

/** The end of a timeout, on the monotonic clock. Leases use {@link Moment} instead. */
record Deadline(long startNanos, long lengthMs) {
  static Deadline after(long ms) {
    return new Deadline(System.nanoTime(), ms);
  }

  long remainingMs() {
    return Math.max(0, lengthMs - NANOSECONDS.toMillis(System.nanoTime() - startNanos));
  }

  boolean hasPassed() {
    return remainingMs() == 0;
  }
}

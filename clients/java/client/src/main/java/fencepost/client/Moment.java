package fencepost.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.time.InstantSource;

/**
 * The time from which a lease counts.
 *
 * <p>Java has no monotonic clock that includes suspend, so the elapsed time is the larger of the
 * monotonic and the wall time. A forward step of the wall clock can end a lease early, which is
 * safe.
 */
record Moment(InstantSource wallClock, long wallMs, long nanos) {
  static Moment now(InstantSource wallClock) {
    return new Moment(wallClock, wallClock.millis(), System.nanoTime());
  }

  long elapsedMs() {
    return Math.max(wallClock.millis() - wallMs, NANOSECONDS.toMillis(System.nanoTime() - nanos));
  }

  long msAfter(Moment earlier) {
    return Math.max(wallMs - earlier.wallMs, NANOSECONDS.toMillis(nanos - earlier.nanos));
  }
}

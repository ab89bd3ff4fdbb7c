package fencepost.client;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.time.InstantSource;

/**
 * Adds up how late the client's timer wakes, which is how long the process could not run. It counts
 * time as {@link Moment} does, but needs no memory.
 */
final class Stalls {
  /** A healthy machine that is busy causes shorter delays. */
  private static final long STALL_MIN_MS = 250;

  private final InstantSource wallClock;
  private long earlierMs;

  // The timer's last sleep.
  private long startWallMs;
  private long startNanos = System.nanoTime();
  private long sleepMs;

  Stalls(InstantSource wallClock) {
    this.wallClock = wallClock;
    startWallMs = wallClock.millis();
  }

  /** Notes that the timer will be back here after this time. */
  synchronized void noteSleep(long ms) {
    long wallMs = wallClock.millis();
    long nanos = System.nanoTime();
    earlierMs = totalMs(wallMs, nanos);
    startWallMs = wallMs;
    startNanos = nanos;
    sleepMs = ms;
  }

  /** Includes the present delay, because other threads may run before the timer after a pause. */
  synchronized long totalMs() {
    return totalMs(wallClock.millis(), System.nanoTime());
  }

  private long totalMs(long wallMs, long nanos) {
    long lateMs =
        Math.max(wallMs - startWallMs, NANOSECONDS.toMillis(nanos - startNanos)) - sleepMs;
    return earlierMs + (lateMs < STALL_MIN_MS ? 0 : lateMs);
  }
}

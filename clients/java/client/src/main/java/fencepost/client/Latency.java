package fencepost.client;

import java.time.InstantSource;

/** How long a node took for its latest attempt of new work, which sets the timeout of the next. */
final class Latency {
  private static final long MEMORY_MS = 10_000;
  private static final long FACTOR = 4;

  /** Leaves a call with the default timeout time for another node. */
  private static final long TIMEOUT_MAX_MS = 5_000;

  private record Sample(long ms, Moment taken) {}

  private final InstantSource wallClock;

  /** Null before the first attempt. */
  private volatile Sample latest;

  Latency(InstantSource wallClock) {
    this.wallClock = wallClock;
  }

  void note(long ms) {
    latest = new Sample(ms, Moment.now(wallClock));
  }

  /** Returns the least timeout for new work, which is 0 without a recent attempt. */
  long timeoutMs() {
    Sample sample = latest;
    boolean isRecent = sample != null && sample.taken.elapsedMs() < MEMORY_MS;
    return isRecent ? Math.min(FACTOR * sample.ms, TIMEOUT_MAX_MS) : 0;
  }
}

package fencepost.client;

import java.time.InstantSource;

/**
 * Chooses the times of an attempt that does not wait. A timeout detects a dead node, not a long
 * queue: a slow node would have to execute each copy of a request.
 */
final class Timeouts {
  /** How much longer than the last gap or queueing delay the next one may be. */
  static final long SLOW_FACTOR = 4;

  /** Leaves a call with the default timeout time for another node. */
  static final long SLOW_MAX_MS = 5_000;

  /** An urgent call must soon reach the next leader, because others wait for the lock. */
  static final long URGENT_MAX_MS = 2_000;

  private static final long LATENCY_MEMORY_MS = 10_000;

  private record Latency(long ms, Moment taken) {}

  private final InstantSource wallClock;

  /** That of the client's last completed call. Null before the first. */
  private volatile Latency latency;

  Timeouts(InstantSource wallClock) {
    this.wallClock = wallClock;
  }

  void noteLatency(long ms) {
    latency = new Latency(ms, Moment.now(wallClock));
  }

  /** Returns how long the node may complete no call during the next attempt. */
  long silenceMs(Call<?, ?> call, Node node) {
    long attemptMs = call.backoff.attemptMs();
    if (call.lane == Lane.NONE) {
      return attemptMs;
    }
    // Slow commits make every node slow.
    Latency last = latency;
    long slowMs = last != null && last.taken.elapsedMs() < LATENCY_MEMORY_MS ? last.ms * 3 / 2 : 0;
    if (call.lane != Lane.IMMEDIATE) { // A claim has 2 s, also if a congested node then dies.
      slowMs = Math.max(slowMs, node.delay.timeoutMs());
    }
    return Math.max(attemptMs, Math.min(slowMs, call.isUrgent() ? URGENT_MAX_MS : SLOW_MAX_MS));
  }

  /** Returns how long the attempt may last despite completions. The node gets this deadline. */
  static long limitMs(Call<?, ?> call, long silenceMs) {
    if (call.permit == null || call.permit.inOutage) {
      return silenceMs; // Only with a short deadline does a node report NO_LEADER in time.
    }
    long extendedMs =
        call.lane == Lane.IMMEDIATE
            ? 2 * call.backoff.attemptMs() // A claim has time for another attempt.
            : Math.min(call.deadline.remainingMs() / 2, SLOW_MAX_MS);
    return Math.max(silenceMs, extendedMs);
  }
}

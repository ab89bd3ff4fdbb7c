package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

/**
 * Chooses the times of an attempt that does not wait. A timeout detects a dead node, not a long
 * queue: a slow node would have to execute each copy of a request.
 */
final class Timeouts {
  /** Leaves a call with the default timeout time for another node. */
  static final long SLOW_MAX_MS = 5_000;

  /** An urgent call must soon reach the next leader, because others wait for the lock. */
  static final long URGENT_MAX_MS = 2_000;

  private static final long LATENCY_MEMORY_NANOS = MILLISECONDS.toNanos(10_000);

  private final Window window;

  // The duration of the client's latest completed call without a wait, and when it ended.
  private volatile long latencyMs;
  private volatile long latencyNanos;

  Timeouts(Window window) {
    this.window = window;
  }

  void noteLatency(long ms, long endedNanos) {
    latencyMs = ms;
    latencyNanos = endedNanos;
  }

  /** Returns how long the node may complete no call during the next attempt. */
  long silenceMs(Call<?, ?> call) {
    long attemptMs = call.backoff.attemptMs();
    long slowMs = 2 * latencyMs; // Slow commits make every node slow.
    if (slowMs <= attemptMs
        || call.lane == Lane.RENEWAL
        || System.nanoTime() - latencyNanos >= LATENCY_MEMORY_NANOS) {
      return attemptMs;
    }
    return Math.max(attemptMs, Math.min(slowMs, call.isUrgent() ? URGENT_MAX_MS : SLOW_MAX_MS));
  }

  /** Returns how long the attempt may last despite completions. The node gets this deadline. */
  long limitMs(Call<?, ?> call, long silenceMs) {
    if (call.lane == Lane.RENEWAL || window.isInOutage()) {
      return silenceMs; // Only with a short deadline does a node report NO_LEADER in time.
    }
    long extendedMs =
        call.lane == Lane.IMMEDIATE
            ? 2 * call.backoff.attemptMs() // A claim has time for another attempt.
            : Math.min(call.deadline.remainingMs() / 2, SLOW_MAX_MS);
    return Math.max(silenceMs, extendedMs);
  }
}

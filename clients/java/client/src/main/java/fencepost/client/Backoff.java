package fencepost.client;

import java.util.concurrent.ThreadLocalRandom;

/** The pauses and timeouts of one call. A round is one attempt for each node. */
final class Backoff {
  private static final long PAUSE_MIN_MS = 30;
  private static final long PAUSE_MAX_MS = 500;

  /** Lets a call that has no other limit leave a frozen node after a long outage. */
  static final long ATTEMPT_MAX_MS = 16_000;

  private final long firstAttemptMs;
  private long attemptMs;
  private long pauseMs;
  private int failures;
  private int failedRounds;
  private boolean timedOut;
  private boolean refused;
  private boolean excused;

  Backoff(long attemptMs) {
    firstAttemptMs = attemptMs;
    reset();
  }

  synchronized void reset() {
    attemptMs = firstAttemptMs;
    pauseMs = PAUSE_MIN_MS;
    failures = 0;
    failedRounds = 0;
    timedOut = false;
    refused = false;
    excused = false;
  }

  synchronized long attemptMs() {
    return attemptMs;
  }

  synchronized int failedRounds() {
    return failedRounds;
  }

  /** Counts a failure, and returns the pause before the next attempt. */
  synchronized long pauseAfter(CallFailedException failure, int roundLength) {
    long jittered = ThreadLocalRandom.current().nextLong(pauseMs * 3 / 4, pauseMs + 1);
    if (failure.isTimeout()) {
      timedOut = true;
    } else {
      refused |= failure.isFromNode();
    }
    if (++failures >= roundLength) {
      pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS);
      // Timeouts beside refusals are usual during an election, so the first such round is excused.
      // If they continue, the refusing node may be isolated, and the others slow.
      if (timedOut && (!refused || excused)) {
        attemptMs = Math.min(2 * attemptMs, ATTEMPT_MAX_MS);
      }
      excused |= timedOut;
      failedRounds++;
      failures = 0;
      timedOut = false;
      refused = false;
    }
    long leastMs = Math.max(failure.retryAfterMs(), 0);
    if (failure.isOverload()) {
      // The calls that a node has refused together must not return together.
      leastMs += ThreadLocalRandom.current().nextLong(Math.min(leastMs / 2, PAUSE_MAX_MS) + 1);
    }
    return Math.max(jittered, leastMs);
  }
}

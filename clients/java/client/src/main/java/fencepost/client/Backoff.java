package fencepost.client;

import io.grpc.Status;
import java.util.concurrent.ThreadLocalRandom;

/** The pauses and timeouts of one call. A round is one attempt for each node. */
final class Backoff {
  private static final long PAUSE_MIN_MS = 30;
  private static final long PAUSE_MAX_MS = 500;

  /** Lets a call that has no other limit leave a frozen node after a long outage. */
  static final long ATTEMPT_MAX_MS = 16_000;

  private long attemptMs;
  private long pauseMs = PAUSE_MIN_MS;
  private int failures;
  private boolean timedOut;
  private boolean refused;

  Backoff(long attemptMs) {
    this.attemptMs = attemptMs;
  }

  long attemptMs() {
    return attemptMs;
  }

  /** Counts a failure, and returns the pause before the next attempt. */
  long pauseAfter(CallFailedException failure, int roundLength) {
    long jittered = ThreadLocalRandom.current().nextLong(pauseMs * 3 / 4, pauseMs + 1);
    if (failure.code() == Status.Code.DEADLINE_EXCEEDED) {
      timedOut = true;
    } else {
      refused |= failure.isFromNode();
    }
    if (++failures >= roundLength) {
      pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS);
      // A refusal that arrives in time shows that the link is fast enough. A node that is down
      // shows nothing, and must not keep the timeouts too short for the others.
      if (timedOut && !refused) {
        attemptMs = Math.min(2 * attemptMs, ATTEMPT_MAX_MS);
      }
      failures = 0;
      timedOut = false;
      refused = false;
    }
    return Math.max(jittered, failure.retryAfterMs());
  }
}

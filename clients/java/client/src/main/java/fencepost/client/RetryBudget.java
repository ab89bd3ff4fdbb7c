package fencepost.client;

import java.util.concurrent.ThreadLocalRandom;

/** Limits the retries of a client's new work, so that they cannot keep a cluster overloaded. */
final class RetryBudget {
  static final int RETRIES_MAX = 100;

  /** No call completes during an outage, so time refills the budget too. */
  private static final double RETRIES_PER_SECOND = 5;

  private static final long PAUSE_MIN_MS = 250;
  private static final long PAUSE_MAX_MS = 500;

  private volatile double retries = RETRIES_MAX;
  private long refilledNanos = System.nanoTime();

  void noteCompletion() {
    if (retries < RETRIES_MAX) { // The calls to a healthy cluster take no monitor.
      add(1);
    }
  }

  /**
   * Returns 0 if the call may retry now, or else the pause before it asks again. Shortly before its
   * deadline, a call gets one attempt even if the budget is empty.
   */
  long takeOrPauseMs(Call<?, ?> call) {
    if (tryTake()) {
      return 0;
    }
    long pauseMs = ThreadLocalRandom.current().nextLong(PAUSE_MIN_MS, PAUSE_MAX_MS + 1);
    if (call.hadLastChance) {
      return pauseMs;
    }
    long untilLastChanceMs = Math.max(call.deadline.remainingMs() - Calls.ATTEMPT_MS, 0);
    call.hadLastChance = untilLastChanceMs == 0;
    return Math.min(pauseMs, untilLastChanceMs);
  }

  private synchronized boolean tryTake() {
    long nowNanos = System.nanoTime();
    add(RETRIES_PER_SECOND * (nowNanos - refilledNanos) / 1e9);
    refilledNanos = nowNanos;
    if (retries < 1) {
      return false;
    }
    add(-1);
    return true;
  }

  private synchronized void add(double count) {
    retries = Math.min(retries + count, RETRIES_MAX);
  }
}

package fencepost.client;

/** A length of time that counts from the sending of an acknowledged request. */
record Interval(Moment start, long lengthMs) {
  long remainingMs() {
    return lengthMs - start.elapsedMs();
  }

  /** Returns how much longer a holder may rely on a lease. */
  long safeMs() {
    return remainingMs() - marginMs(lengthMs);
  }

  /** Returns the time to notify a holder before its lease expires. */
  static long marginMs(long ttlMs) {
    return Math.min(ttlMs / 20, 100);
  }

  boolean endsBefore(Interval other) {
    return start.msAfter(other.start) + lengthMs < other.lengthMs;
  }
}

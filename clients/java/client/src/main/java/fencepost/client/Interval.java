package fencepost.client;

/** A length of time that counts from the sending of an acknowledged request. */
record Interval(Moment start, long lengthMs) {
  long remainingMs() {
    return lengthMs - start.elapsedMs();
  }

  /** Returns how much longer a holder may rely on a lease. The margin is time to notify it. */
  long safeMs() {
    return remainingMs() - Math.min(lengthMs / 20, 100);
  }

  boolean endsBefore(Interval other) {
    return start.msAfter(other.start) + lengthMs < other.lengthMs;
  }
}

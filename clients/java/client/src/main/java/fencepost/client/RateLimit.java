package fencepost.client;

/** Allows one action in each interval, however many threads ask. */
final class RateLimit {
  private final long intervalMs;
  private Deadline next = Deadline.after(0);

  RateLimit(long intervalMs) {
    this.intervalMs = intervalMs;
  }

  synchronized boolean allows() {
    boolean due = next.hasPassed();
    if (due) {
      next = Deadline.after(intervalMs);
    }
    return due;
  }
}

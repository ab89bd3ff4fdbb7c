package fencepost.client;

/** When the {@link Window} admits an attempt. */
enum Lane {
  /** The first call of an operation, or a poll. */
  NEW,
  /** Retries and further calls of new work. They go first, so that work that has begun ends. */
  BEGUN,
  /** Takes room from new work, but never waits behind it. */
  CLEANUP,
  /** Takes room too, but never waits, because a grant or a position in a queue is at stake. */
  IMMEDIATE,
  /** Regular renewals, which bypass the window. */
  RENEWAL;

  boolean isNewWork() {
    return this == NEW || this == BEGUN;
  }
}

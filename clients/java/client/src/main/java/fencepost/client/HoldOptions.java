package fencepost.client;

import java.time.Duration;

/** How to hold a lock. Instances are immutable. */
public final class HoldOptions {
  final long ttlMs;
  final long waitMs;
  final long atMostMs;

  private HoldOptions(long ttlMs, long waitMs, long atMostMs) {
    this.ttlMs = ttlMs;
    this.waitMs = waitMs;
    this.atMostMs = atMostMs;
  }

  /** Returns the defaults: a TTL of 30 s, no wait, and renewals until the lease is closed. */
  public static HoldOptions defaults() {
    return new HoldOptions(30_000, 0, Limits.FOREVER_MS);
  }

  /** Sets how long the lease lasts without a renewal: 100 ms to 24 h. */
  public HoldOptions withTtl(Duration ttl) {
    return new HoldOptions(
        Limits.check("ttl", ttl, Limits.TTL_MIN_MS, Limits.DAY_MS), waitMs, atMostMs);
  }

  /** Sets how long to wait in the queue if another holder has the lock: up to 24 h. */
  public HoldOptions withWait(Duration wait) {
    return new HoldOptions(ttlMs, Limits.check("wait", wait, 0, Limits.DAY_MS), atMostMs);
  }

  /**
   * Limits work that hangs: this long after the grant, the lease is lost and released. The client
   * renews it only while it would expire before then.
   */
  public HoldOptions withAtMost(Duration atMost) {
    return new HoldOptions(ttlMs, waitMs, Limits.check("atMost", atMost, 0, Limits.FOREVER_MS));
  }
}

package fencepost.client;

import fencepost.guard.InvalidArgumentException;
import java.time.Duration;

/** How to hold a lock. Instances are immutable. */
public final class HoldOptions {
  final long ttlMs;
  final long waitMs;
  final long atLeastMs;
  final long atMostMs;

  private HoldOptions(long ttlMs, long waitMs, long atLeastMs, long atMostMs) {
    this.ttlMs = ttlMs;
    this.waitMs = waitMs;
    this.atLeastMs = atLeastMs;
    this.atMostMs = atMostMs;
  }

  /** Returns the defaults: a TTL of 30 s, no wait, and renewals until the lease is closed. */
  public static HoldOptions defaults() {
    return new HoldOptions(30_000, 0, 0, Limits.FOREVER_MS);
  }

  /** Sets how long the lease lasts without a renewal: 100 ms to 24 h. */
  public HoldOptions withTtl(Duration ttl) {
    long ms = Limits.check("ttl", ttl, Limits.TTL_MIN_MS, Limits.DAY_MS);
    return new HoldOptions(ms, waitMs, atLeastMs, atMostMs);
  }

  /** Sets how long to wait in the queue if another holder has the lock: up to 24 h. */
  public HoldOptions withWait(Duration wait) {
    return new HoldOptions(
        ttlMs, Limits.check("wait", wait, 0, Limits.DAY_MS), atLeastMs, atMostMs);
  }

  /**
   * Keeps the resource locked for this long (100 ms to 24 h) after the hold returns, even if the
   * lease or the client is closed earlier. It raises the TTL to this time, to outlast a crash.
   */
  public HoldOptions withAtLeast(Duration atLeast) {
    long ms = Limits.check("atLeast", atLeast, Limits.TTL_MIN_MS, Limits.DAY_MS);
    return new HoldOptions(ttlMs, waitMs, ms, atMostMs);
  }

  /**
   * Limits work that hangs: this long after the grant, the lease is lost, and 100 ms later it is
   * released. The client renews it only while it would expire before then. For several resources,
   * the time counts from the last grant. It must not be shorter than the minimum.
   */
  public HoldOptions withAtMost(Duration atMost) {
    long ms = Limits.check("atMost", atMost, 0, Limits.FOREVER_MS);
    return new HoldOptions(ttlMs, waitMs, atLeastMs, ms);
  }

  /** Returns the TTL to ask for. */
  long leaseMs() {
    return Math.max(ttlMs, atLeastMs);
  }

  /** Compares the limits only when they are used, so that they can be set in any order. */
  void check() {
    if (atMostMs < atLeastMs) {
      throw new InvalidArgumentException(
          "atMost", "must not be below atLeast (" + atLeastMs + " ms), but is " + atMostMs + " ms");
    }
  }
}

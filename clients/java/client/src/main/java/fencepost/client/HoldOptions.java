package fencepost.client;

import fencepost.guard.InvalidArgumentException;
import java.time.Duration;

/** How to hold a lock. Instances are immutable. */
public final class HoldOptions {
  private static final long DEFAULT_TTL_MS = 30_000;

  /** With a lower default, a slow grant could expire before it arrives. */
  private static final long DEFAULT_TTL_MIN_MS = 2_000;

  /** 0 stands for the default. */
  private final long ttlMs;

  final long waitMs;
  final long atLeastMs;
  final long atMostMs;

  /** 0 stands for the client's timeout. */
  final long timeoutMs;

  /** Null stands for the client's holder name. */
  final String owner;

  final boolean keepsAfterFailure;
  private final boolean releasesOnMarkFailed;

  private HoldOptions(
      long ttlMs,
      long waitMs,
      long atLeastMs,
      long atMostMs,
      long timeoutMs,
      String owner,
      boolean keepsAfterFailure,
      boolean releasesOnMarkFailed) {
    this.ttlMs = ttlMs;
    this.waitMs = waitMs;
    this.atLeastMs = atLeastMs;
    this.atMostMs = atMostMs;
    this.timeoutMs = timeoutMs;
    this.owner = owner;
    this.keepsAfterFailure = keepsAfterFailure;
    this.releasesOnMarkFailed = releasesOnMarkFailed;
  }

  /** Returns the defaults: a TTL of 30 s, no wait, and renewals until the lease is closed. */
  public static HoldOptions defaults() {
    return new HoldOptions(0, 0, 0, Limits.FOREVER_MS, 0, null, false, false);
  }

  /**
   * Sets how long the lease lasts without a renewal: 100 ms to 24 h. The default is 30 s, or a
   * shorter {@linkplain #withAtMost maximum}, but at least 2 s.
   */
  public HoldOptions withTtl(Duration ttl) {
    long ms = Limits.check("ttl", ttl, Limits.TTL_MIN_MS, Limits.DAY_MS);
    return new HoldOptions(
        ms, waitMs, atLeastMs, atMostMs, timeoutMs, owner, keepsAfterFailure, releasesOnMarkFailed);
  }

  /** Sets how long to wait in the queue if another holder has the lock: up to 24 h. */
  public HoldOptions withWait(Duration wait) {
    return new HoldOptions(
        ttlMs,
        Limits.check("wait", wait, 0, Limits.DAY_MS),
        atLeastMs,
        atMostMs,
        timeoutMs,
        owner,
        keepsAfterFailure,
        releasesOnMarkFailed);
  }

  /**
   * Keeps the resource locked for this long (100 ms to 24 h) after it is acquired, even if the work
   * succeeds earlier. It raises the TTL to this time, to outlast a crash.
   *
   * <p>Work that fails or loses its lease releases the lock, so that a retry can run. The client
   * must see that failure, so {@linkplain FencepostClient#hold(String, HoldOptions, LockedBlock)
   * pass the work as a block}. A method that returns a lease refuses a minimum without {@link
   * #withReleaseOnMarkFailed} or {@link #withKeepAfterFailure}.
   *
   * <p>Without a wait, the hold sends no request later than this time after it began, or its
   * timeout if that is longer. It fails instead, because another process may have run the job.
   */
  public HoldOptions withAtLeast(Duration atLeast) {
    long ms = Limits.check("atLeast", atLeast, Limits.TTL_MIN_MS, Limits.DAY_MS);
    return new HoldOptions(
        ttlMs, waitMs, ms, atMostMs, timeoutMs, owner, keepsAfterFailure, releasesOnMarkFailed);
  }

  /**
   * Keeps the {@linkplain #withAtLeast minimum} also after a failure or a lost lease, for jobs that
   * must never repeat. It needs a minimum.
   */
  public HoldOptions withKeepAfterFailure(boolean keep) {
    return new HoldOptions(
        ttlMs, waitMs, atLeastMs, atMostMs, timeoutMs, owner, keep, releasesOnMarkFailed);
  }

  /**
   * Promises that you call {@link Lease#markFailed} before you close the lease of work that has
   * failed or was interrupted. It lets a method that returns a lease take a {@linkplain
   * #withAtLeast minimum}. It needs a minimum, and excludes {@link #withKeepAfterFailure}.
   */
  public HoldOptions withReleaseOnMarkFailed() {
    return new HoldOptions(
        ttlMs, waitMs, atLeastMs, atMostMs, timeoutMs, owner, keepsAfterFailure, true);
  }

  /**
   * Limits work that hangs: this long after the grant, the lease is lost, and 100 ms later it is
   * released. It lowers the default TTL. If you choose a TTL, the client renews the lease only
   * while it would expire before then. For several resources, the time counts from the last grant.
   * It must be at least 1 ms, and not shorter than the minimum.
   */
  public HoldOptions withAtMost(Duration atMost) {
    long ms = Limits.check("atMost", atMost, 1, Limits.FOREVER_MS);
    return new HoldOptions(
        ttlMs, waitMs, atLeastMs, ms, timeoutMs, owner, keepsAfterFailure, releasesOnMarkFailed);
  }

  /**
   * Replaces the client's {@linkplain ClientOptions#timeout timeout} for this hold: 1 ms to 24 h.
   * In an outage, the hold fails after its wait and this time. It also limits the calls of the
   * lease, such as {@link Lease#close}, but not its renewals.
   */
  public HoldOptions withTimeout(Duration timeout) {
    long ms = Limits.check("timeout", timeout, 1, Limits.DAY_MS);
    return new HoldOptions(
        ttlMs, waitMs, atLeastMs, atMostMs, ms, owner, keepsAfterFailure, releasesOnMarkFailed);
  }

  /**
   * Names the owner of the hold, such as a job id, so that {@link FencepostClient#ticketOf} finds
   * its lock. It has 1 to 44 characters and no slash, and begins the holder name. Two holds with
   * one owner still exclude each other.
   */
  public HoldOptions withOwner(String owner) {
    Identities.checkOwner(owner);
    return new HoldOptions(
        ttlMs,
        waitMs,
        atLeastMs,
        atMostMs,
        timeoutMs,
        owner,
        keepsAfterFailure,
        releasesOnMarkFailed);
  }

  /** Returns the options for a {@link BlockRunner}, which marks each failure itself. */
  HoldOptions forBlock() {
    return lacksFailureRule() ? withReleaseOnMarkFailed() : this;
  }

  private boolean lacksFailureRule() {
    return atLeastMs > 0 && !keepsAfterFailure && !releasesOnMarkFailed;
  }

  long timeoutOr(long defaultMs) {
    return timeoutMs == 0 ? defaultMs : timeoutMs;
  }

  /** Returns the TTL to ask for. */
  long leaseMs() {
    long defaultMs = Math.clamp(atMostMs, DEFAULT_TTL_MIN_MS, DEFAULT_TTL_MS);
    return Math.max(ttlMs == 0 ? defaultMs : ttlMs, atLeastMs);
  }

  /** Returns whether the maximum has lowered the default TTL. */
  boolean lowersTtl() {
    return ttlMs == 0 && atMostMs < DEFAULT_TTL_MS;
  }

  /** Compares the limits only when they are used, so that they can be set in any order. */
  void check() {
    if (atMostMs < atLeastMs) {
      throw new InvalidArgumentException(
          "atMost", "must not be below atLeast (" + atLeastMs + " ms), but is " + atMostMs + " ms");
    }
    if (keepsAfterFailure && atLeastMs == 0) {
      throw new InvalidArgumentException(
          "keepAfterFailure", "needs a minimum hold: also set atLeast");
    }
    if (releasesOnMarkFailed && atLeastMs == 0) {
      throw new InvalidArgumentException(
          "releaseOnMarkFailed", "needs a minimum hold: also set atLeast");
    }
    if (releasesOnMarkFailed && keepsAfterFailure) {
      throw new InvalidArgumentException(
          "releaseOnMarkFailed", "contradicts keepAfterFailure: set only one of them");
    }
    if (lacksFailureRule()) {
      throw new InvalidArgumentException(
          "atLeast",
          "would skip the retry of a failed job, because a lease cannot see how its work ends: pass"
              + " the work as the last argument, as in hold(resource, options, lease -> ...); or"
              + " add withReleaseOnMarkFailed() and call markFailed() after a failure; or add"
              + " withKeepAfterFailure(true) if the job must never repeat");
    }
  }
}

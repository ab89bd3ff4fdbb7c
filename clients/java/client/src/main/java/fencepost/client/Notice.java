package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.guard.InvalidArgumentException;
import java.time.Duration;
import java.util.List;

/**
 * A callback of {@link Lease#onRunningOut} that waits for its time. The client forgets it when it
 * has run or its hold has ended. If you register one for each step of a job, close it after the
 * step.
 */
public final class Notice implements AutoCloseable {
  private final Renewer renewer;
  private final List<Lease> leases;
  private final long noticeMs;
  private final Runnable callback;

  private Notice(Renewer renewer, List<Lease> leases, long noticeMs, Runnable callback) {
    this.renewer = renewer;
    this.leases = leases;
    this.noticeMs = noticeMs;
    this.callback = callback;
  }

  /** Watches the leases of one hold. */
  static Notice register(List<Lease> leases, Duration time, Runnable callback) {
    Lease first = leases.get(0);
    long noticeMs = check(time, first.ttlMs);
    var notice = new Notice(first.renewer, leases, noticeMs, required("callback", callback));
    first.renewer.notices.add(notice);
    // The timer ends with the client, so it cannot be left to repeat this attempt.
    long untilMs = notice.tick();
    if (untilMs <= 0 && notice.cancel()) {
      callback.run();
    } else if (untilMs < Renewer.TICK_MS) {
      first.renewer.wake();
    }
    return notice;
  }

  /** Refuses a notice that a healthy lease would reach while its renewal is on the way. */
  private static long check(Duration notice, long ttlMs) {
    long renewalMs = Math.min(ttlMs / 12, Calls.ATTEMPT_MS);
    long maxMs = ttlMs * 2 / 3 - Interval.marginMs(ttlMs) - renewalMs;
    if (required("notice", notice).isNegative() || notice.compareTo(Duration.ofMillis(maxMs)) > 0) {
      throw new InvalidArgumentException(
          "notice",
          "must be from 0 to %s ms with a TTL of %s ms, but is %s; a longer one needs a longer TTL"
              .formatted(maxMs, ttlMs, notice));
    }
    return notice.toMillis();
  }

  /**
   * Starts the callback if it is due, and otherwise returns the time until then. That is not
   * positive if the callback has found no thread.
   */
  synchronized long tick() {
    long leftMs = Limits.FOREVER_MS;
    for (Lease lease : leases) {
      leftMs = Math.min(leftMs, lease.untilLossMs());
    }
    boolean isNeeded = leftMs < Limits.FOREVER_MS && renewer.notices.contains(this);
    if (!isNeeded || (leftMs <= noticeMs && renewer.tryCallback(callback))) {
      cancel();
      return Limits.FOREVER_MS;
    }
    return leftMs - noticeMs;
  }

  /** Returns whether the callback was still waiting. */
  private synchronized boolean cancel() {
    return renewer.notices.remove(this);
  }

  /** Cancels the callback, unless the client has started it. The lease continues. */
  @Override
  public void close() {
    cancel();
  }
}

package fencepost.client;

import fencepost.client.LeaseLostException.Reason;
import fencepost.v1.IssuerOuterClass.Ended;
import java.util.Locale;

/** Why a lease has ended, for programs and for people. */
record Loss(Reason reason, String description) {
  static final Loss RELEASED = new Loss(Reason.RELEASED, "it was released");
  static final Loss DETACHED = new Loss(Reason.RELEASED, "it was detached");
  static final Loss REVOKED = new Loss(Reason.REVOKED, "it was revoked");
  static final Loss MAXIMUM_HOLD = new Loss(Reason.MAXIMUM_HOLD, "its time limit has passed");
  static final Loss NEW_CLUSTER = new Loss(Reason.UNKNOWN, "the cluster was created again");
  static final Loss CLIENT_CLOSED = new Loss(Reason.CLOSED, "the client was closed");
  static final Loss SHUTDOWN_OVER =
      new Loss(Reason.CLOSED, "the timeout of the shutdown has passed");

  private static final String STALL =
      "this process was stalled for %.1f s, probably because it was paused or suspended,"
          + " collected garbage, or got no CPU time; use a longer TTL";

  /** Returns the end that the cluster has reported. */
  static Loss of(Ended ended) {
    return switch (ended.getHow()) {
      case ENDED_HOW_RELEASED -> RELEASED;
      case ENDED_HOW_EXPIRED -> new Loss(Reason.EXPIRED, "it has expired");
      case ENDED_HOW_REVOKED -> REVOKED;
      case ENDED_HOW_SUPERSEDED ->
          new Loss(Reason.SUPERSEDED, "another process has taken it over under its holder name");
      default -> new Loss(Reason.UNKNOWN, "the cluster does not know the grant");
    };
  }

  /**
   * Returns the loss at a deadline.
   *
   * @param failure why the last renewal has failed, or null
   * @param stalledMs how long the process has stalled since the last acknowledged renewal
   */
  static Loss notRenewed(CallFailedException failure, long stalledMs, long ttlMs) {
    var text = new StringBuilder("it was not renewed in time");
    boolean stalled = stalledMs >= ttlMs / 3;
    // The failure comes first, because a longer TTL is no remedy for a node that is down.
    if (failure != null && stalled && failure.isTimeout() && !failure.isFromNode()) {
      // A stall makes calls to healthy nodes time out, so the advice about endpoints would mislead.
      text.append(": the last renewal timed out, because of the stall or an outage");
    } else if (failure != null) {
      text.append(": the last renewal failed: ").append(failure.getMessage());
    }
    if (stalled) {
      text.append(failure == null ? ": " : "; ");
      text.append(String.format(Locale.ROOT, STALL, stalledMs / 1_000.0));
    }
    return new Loss(Reason.NOT_RENEWED, text.toString());
  }

  /**
   * Returns whether this answer to a release means that the work may have run without the lock. An
   * expiry came after the lease was closed, but these may have come at any time since its renewal.
   */
  boolean isEviction() {
    return reason == Reason.REVOKED || reason == Reason.SUPERSEDED;
  }
}

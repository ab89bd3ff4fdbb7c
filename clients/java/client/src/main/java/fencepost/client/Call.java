package fencepost.client;

import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;

/** A call with all its attempts. Its maker may change the defaults before it runs. */
final class Call<Q, R> {
  final Rpc<Q, R> rpc;

  /** Runs just before each attempt, when the cluster is known. */
  final Supplier<Q> request;

  final Deadline deadline;

  /** No attempt begins after it. Null unless the call is part of a scheduled job. */
  Deadline latest;

  Lane lane = Lane.NEW;
  Backoff backoff = new Backoff(Calls.ATTEMPT_MS);
  Predicate<CallFailedException> retry = CallFailedException::isRetryable;

  /** Selects the message of a stream that ends the call. */
  Predicate<R> isAwaited = any -> true;

  /** Whether the call needs a verified cluster, although its method usually follows an Acquire. */
  boolean needsVerifiedCluster;

  /** Whether the call continues while the client closes, as cleanup and regular renewals do. */
  boolean outlastsClosing;

  /** The failure of the last attempt if it has found an outage, and otherwise null. */
  volatile CallFailedException outage;

  /** Gets that failure just before the next attempt is sent. */
  Consumer<CallFailedException> afterOutage = failure -> {};

  /** Whether the call is an Acquire that may wait in a queue. */
  boolean waits;

  /** Null unless the call is part of an election. */
  Candidate candidate;

  /** Whether a stream may carry the next attempt. After a failure, it may be stuck. */
  boolean mayStream;

  /** That of the last attempt. Null if it has bypassed the window, or was not admitted. */
  Window.Permit permit;

  /** Whether the time of the last attempt has ended in the window's queue. */
  boolean wasHeldBack;

  /** By how much the window's queue has postponed the deadline. */
  long postponedMs;

  /** Null if the call has failed before it could make the attempt. */
  Attempt<Q, R> lastAttempt;

  /** When the last attempt began, even if it sent nothing. */
  long attemptStartNanos;

  /** Null if the call uses the same node as the others. */
  Failover.Detour detour;

  /** Whether an attempt can have changed anything in the cluster, or may still do so. */
  boolean canHaveHadEffect;

  final long startNanos = System.nanoTime();

  /** How many attempts have timed out. */
  int timeouts;

  /** The pause after the last attempt, or -1 if its failure is final. */
  long pauseMs;

  /** When to warn about a call that keeps failing. */
  Deadline warning = Deadline.after(Calls.WARN_AFTER_MS);

  Call(Rpc<Q, R> rpc, Supplier<Q> request, Deadline deadline) {
    this.rpc = rpc;
    this.request = request;
    this.deadline = deadline;
    // The renewal of a held lease must never wait behind other calls.
    mayStream = rpc != Rpc.RENEW;
  }

  /** Makes the call an urgent one in this lane, with this timeout for its first attempts. */
  Call<Q, R> urgent(Lane urgentLane, long attemptMs) {
    lane = urgentLane;
    backoff = new Backoff(attemptMs);
    return this;
  }

  /** Returns false for renewals and cleanup, which must try any node that may have their grant. */
  boolean avoidsOtherClusters() {
    return needsVerifiedCluster || !rpc.followsAcquire();
  }

  /** A waiter that may have a position in the queue has only 2 s to keep it. */
  private boolean mayHavePosition() {
    return waits && canHaveHadEffect;
  }

  Lane nextLane() {
    return mayHavePosition() ? Lane.IMMEDIATE : lane;
  }

  /** Lets the retries pass the calls that have not begun. A watch reconnects like a waiter. */
  void advanceLane() {
    if (lane == Lane.NEW) {
      lane = rpc == Rpc.WATCH ? Lane.IMMEDIATE : Lane.BEGUN;
    }
  }

  /**
   * Returns whether a lease, a position or cleanup depends on the next attempt. That includes the
   * renewal of a ticket. A watch counts as a waiter.
   */
  boolean isUrgent() {
    return !lane.isNewWork() || mayHavePosition() || rpc == Rpc.RENEW || rpc == Rpc.WATCH;
  }

  /** Excludes the time for which the first connection has loaded classes. */
  void excludeLoading(long ms) {
    deadline.postpone(ms);
    warning.postpone(ms);
    if (latest != null) {
      latest.postpone(ms);
    }
  }

  /** Makes the next failure the first of a new outage. */
  void forgetOutage() {
    warning = Deadline.after(Calls.WARN_AFTER_MS);
  }
}

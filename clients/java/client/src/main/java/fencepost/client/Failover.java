package fencepost.client;

import fencepost.client.Router.Turn;

/**
 * Decides where and when a call makes its next attempt.
 *
 * <p>All calls leave a node that has failed, and the client looks for new addresses and members. At
 * a node that is only slow, this would add to the load. So new work stays there, and only an urgent
 * call tries other nodes, on a detour of its own.
 */
final class Failover {
  /** A node recalls no attempt in its first second. Repeating a much younger one could spin. */
  private static final long RECALL_AGE_MIN_MS = 500;

  /** A node that answers Status this soon is not short of CPU time. */
  private static final long PROMPT_ANSWER_MS = 500;

  /** With less time, the retry of a refused call may time out at a healthy node. */
  private static final long RETRY_TIME_MIN_MS = 100;

  /** Sends one call to another node, for as long as the others use {@code from}. */
  record Detour(Node from, Node to, boolean isAfterRecall) {}

  private final Router router;
  private final Members members;
  private final Window window;
  private final Timeouts timeouts;

  Failover(Router router, Members members, Window window, Timeouts timeouts) {
    this.router = router;
    this.members = members;
    this.window = window;
    this.timeouts = timeouts;
  }

  Node nodeFor(Call<?, ?> call) {
    Node current = router.current();
    if (call.detour != null && call.detour.from != current) {
      call.detour = null;
    }
    return call.detour == null ? current : call.detour.to;
  }

  /** Returns whether the response to this call may move the other calls. */
  static boolean mayMoveOthers(Call<?, ?> call) {
    return call.detour == null || !(call.detour.isAfterRecall || call.detour.from.completesCalls());
  }

  /**
   * Prepares the retry, and returns the pause before it, or -1 if the failure is final. The node is
   * null if the call has failed before it chose one.
   */
  long afterFailure(Call<?, ?> call, Node node, CallFailedException failure) {
    call.advanceLane();
    call.outage = failure.isOutage() ? failure : null;
    if (call.wasHeldBack) {
      // The failure is that of another call, which has reacted to it.
      return call.retry.test(failure) ? 0 : -1;
    }
    if (call.rpc == Rpc.ACQUIRE && failure.isLimitRefusal()) {
      return call.retry.test(failure) ? afterLimit(call, failure) : -1;
    }
    Attempt<?, ?> attempt = call.lastAttempt;
    boolean isRecall = attempt != null && failure.isRecall();
    boolean sawCompletions = attempt != null && attempt.sawCompletions();
    boolean isSlow =
        attempt != null && (failure.isOverload() || (failure.isTimeout() && sawCompletions));
    if (isSlow) {
      call.outage = null;
    } else if (!isRecall && !failure.isOverload()) {
      members.noteFailure();
    }
    if (!call.retry.test(failure)) {
      return -1;
    }
    if (isRecall) {
      return afterRecall(call, node, failure);
    }
    if ((attempt != null && attempt.streamEnded) || failure.hadOldCredentials()) {
      // Neither says that the node has failed: proxies also cut streams to healthy ones. A dead
      // one refuses the retry immediately.
      return 0;
    }
    // A NAT forgets all connections, and a timeout at each of five nodes can outlast a lease.
    if (failure.isTimeout() && !sawCompletions && ++call.timeouts == 2) {
      router.nodes().forEach(each -> each.suspectIfSilentSince(call.startNanos, !call.isUrgent()));
    }
    int roundLength = isSlow ? atSlowNode(call, node, failure) : leave(call, node);
    if (attempt != null && failure.isTimeout() && !isSlow) {
      askWhetherSlow(node, attempt);
    }
    return call.backoff.pauseAfter(failure, roundLength);
  }

  /**
   * Takes back an effect of a timeout if the node turns out to work. If it is short of CPU time,
   * calls through its followers would make a leader slower. Otherwise commits are slow, and need a
   * large window. The calls then stay away, because this node may be the only slow one.
   */
  private void askWhetherSlow(Node node, Attempt<?, ?> attempt) {
    long tookMs = attempt.limit.elapsedMs();
    Deadline prompt = Deadline.after(PROMPT_ANSWER_MS);
    Congestion congestion = attempt.connection().main().congestion;
    congestion.ask(status -> {
      if (!status.getInTouch()) {
        return;
      }
      if (!attempt.waits()) { // The duration of a wait says nothing about commits.
        timeouts.noteLatency(tookMs, System.nanoTime());
      }
      if (prompt.hasPassed() || status.getHeader().getCongested()) {
        node.avoided = Deadline.after(0);
      } else {
        window.open();
      }
    });
  }

  /**
   * Stays at the node. The leader has refused this one request, for example a shared hold beside a
   * plain lock, so the other calls have no reason to move.
   */
  private static long afterLimit(Call<?, ?> call, CallFailedException refusal) {
    long pauseMs = call.backoff.pauseAfter(refusal, 1);
    long leftMs = call.deadline.remainingMs();
    // A timeout at the deadline would hide the refusal from the caller.
    return leftMs - pauseMs < RETRY_TIME_MIN_MS ? leftMs : pauseMs;
  }

  private long afterRecall(Call<?, ?> call, Node node, CallFailedException recall) {
    call.detour = detour(node, true);
    call.mayStream = call.lastAttempt.isOnStream();
    if (call.lastAttempt.limit.elapsedMs() < RECALL_AGE_MIN_MS) {
      return call.backoff.pauseAfter(recall, 1);
    }
    call.forgetOutage();
    return 0;
  }

  /** Returns the length of a round. */
  private int atSlowNode(Call<?, ?> call, Node node, CallFailedException failure) {
    call.detour = null;
    if (mustTryNext(call, node, failure)) {
      Turn turn = router.after(node);
      call.detour = detour(turn.next(), false);
      return turn.roundLength();
    }
    if (failure.isOverload()) {
      router.overloaded(node);
    }
    return router.nodes().size();
  }

  private boolean mustTryNext(Call<?, ?> call, Node node, CallFailedException failure) {
    if (failure.isTimeout()) {
      return call.isUrgent();
    }
    // A refusal names no leader, so a former one that is cut off could keep the call forever.
    boolean mayBeCutOff = router.isLeader(node) && !node.completesCalls();
    // Each node serves watches itself, and has its own limit for them.
    return (call.isUrgent() && mayBeCutOff) || call.rpc == Rpc.WATCH;
  }

  /** Treats the node as failed, and returns the length of a round. */
  private int leave(Call<?, ?> call, Node node) {
    router.search();
    if (node == null) {
      return 1;
    }
    Turn turn = router.failed(node, call.backoff.failedRounds());
    // A detour visits the remaining nodes before it returns to the slow one.
    boolean continues =
        call.detour != null && !call.detour.isAfterRecall && call.detour.from == router.current();
    call.detour = continues ? detour(turn.next(), false) : null;
    return turn.roundLength();
  }

  private Detour detour(Node to, boolean isAfterRecall) {
    Node from = router.current();
    return to == from ? null : new Detour(from, to, isAfterRecall);
  }
}

package fencepost.client;

import fencepost.v1.ClusterOuterClass.StatusResponse;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/**
 * Asks the node of a connection about requests that have no response: waiters, requests whose
 * callers have left, and attempts that have timed out. The first two keep their permits in the
 * {@link Window} until the node has accepted them, that is, has begun to process them.
 */
final class Congestion {
  /** How often to ask about the waiters while calls are queued. Most responses come sooner. */
  static final long ACCEPT_INTERVAL_MS = 10;

  /** For a node that is congested, or cannot accept them. */
  private static final long SLOW_ACCEPT_INTERVAL_MS = 200;

  // How long a request keeps its permit at a node with a backlog, and at any node.
  private static final long BACKLOG_ACCEPT_MS = 500;
  private static final long ACCEPT_MAX_MS = 2_000;

  private static final long FAILURE_PAUSE_MS = 500;

  private record Request(Attempt<?, ?> attempt, Window.Permit permit) {
    long ageMs() {
      return attempt.limit.elapsedMs();
    }
  }

  private final Connection connection;
  private final Queue<Request> unaccepted = new ConcurrentLinkedQueue<>();

  /** When the next call of {@link #ask} may begin. */
  private final AtomicReference<Deadline> nextAsk = new AtomicReference<>(Deadline.after(0));

  private volatile Deadline nextAskForAcceptance = Deadline.after(0);
  private volatile boolean closed;

  Congestion(Connection connection) {
    this.connection = connection;
  }

  void awaitAcceptance(Attempt<?, ?> attempt, Window.Permit permit) {
    unaccepted.add(new Request(attempt, permit));
    if (closed) {
      permit.free();
    }
  }

  /** Frees the permits that are overdue. */
  void tick() {
    for (Request request : unaccepted) {
      if (request.ageMs() >= ACCEPT_MAX_MS) {
        request.permit.free();
      }
    }
    unaccepted.removeIf(request -> request.permit.hasLeft());
  }

  /** Is needed only while other calls wait for permits. Otherwise the waiters' probes suffice. */
  void checkAcceptance() {
    tick();
    Request oldest = unaccepted.peek();
    if (oldest != null
        && oldest.ageMs() >= ACCEPT_INTERVAL_MS
        && nextAskForAcceptance.hasPassed()) {
      ask(status -> {});
    }
  }

  /** Frees the permits of the requests that were sent before a Status, if they are accepted. */
  void noteStatus(long sentNanos, StatusResponse status) {
    boolean isCongested = status.getHeader().getCongested();
    boolean isSlow = isCongested || !status.getInTouch();
    nextAskForAcceptance = Deadline.after(isSlow ? SLOW_ACCEPT_INTERVAL_MS : 0);
    if (!status.getInTouch()) {
      return;
    }
    for (Request request : unaccepted) {
      boolean isAccepted =
          sentNanos - request.attempt.startNanos > 0
              && (status.getBacklog() == 0 || request.ageMs() >= BACKLOG_ACCEPT_MS);
      if (isAccepted && request.permit.lane == Lane.IMMEDIATE) {
        request.permit.free(); // A waiter that returns again and again is no progress.
      } else if (isAccepted) {
        request.permit.complete(request.ageMs(), isCongested);
      }
    }
  }

  /**
   * Calls Status in the background, unless it already does. Its failure means nothing, because the
   * other calls notice a dead node.
   */
  void ask(Consumer<StatusResponse> onAnswer) {
    Deadline due = nextAsk.get();
    if (!due.hasPassed() || !nextAsk.compareAndSet(due, Deadline.after(Timeouts.SLOW_MAX_MS))) {
      return;
    }
    var status = Node.statusAttempt(Timeouts.SLOW_MAX_MS);
    status.isNewWork = true;
    status.response.whenComplete((response, error) -> {
      nextAsk.set(Deadline.after(error == null ? 0 : FAILURE_PAUSE_MS));
      if (error == null) {
        onAnswer.accept(response);
      }
    });
    connection.send(status, false);
  }

  /** Frees the permits that no caller will, because a closed connection gets no more ticks. */
  void close() {
    closed = true;
    unaccepted.forEach(request -> request.permit.free());
  }
}

package fencepost.client;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/**
 * Keeps the permits of requests that may get no response for long: waiters, and those whose callers
 * have left. They count in the {@link Window} until their node has accepted them.
 *
 * <p>No node acknowledges that, but it starts new work in order. So it has accepted a request once
 * it completes new work that was sent later, or answers a later Status without a queueing delay.
 */
final class Acceptance {
  /** How often to look while calls are queued. Most responses come sooner. */
  static final long INTERVAL_MS = 40;

  /** A congested node gets no more Status calls than it would get probes. */
  private static final long CONGESTED_INTERVAL_MS = 500;

  private static final long PERMIT_MAX_MS = 2_000;

  private record Request(Attempt<?, ?> attempt, Window.Permit permit) {}

  private final Window window;
  private final Queue<Request> requests = new ConcurrentLinkedQueue<>();

  Acceptance(Window window) {
    this.window = window;
  }

  void leaveWhenAccepted(Attempt<?, ?> attempt, Window.Permit permit) {
    requests.add(new Request(attempt, permit));
  }

  void tick() {
    leaveAccepted();
    if (window.hasQueue()) { // Otherwise the probes of the waiters suffice.
      requests.stream()
          .map(Request::attempt)
          .filter(attempt -> attempt.limit.elapsedMs() >= INTERVAL_MS)
          .map(Attempt::connection)
          .distinct()
          .forEach(this::measureIfDue);
    }
  }

  private void measureIfDue(Connection connection) {
    QueueingDelay.Sample sample = connection.delay.sample();
    if (sample == null || !sample.isCongested() || sample.ageMs() >= CONGESTED_INTERVAL_MS) {
      connection.measureDelay(this::leaveAccepted);
    }
  }

  private void leaveAccepted() {
    requests.forEach(request -> leaveIfAccepted(request.attempt, request.permit));
    requests.removeIf(request -> request.permit.hasLeft());
  }

  private void leaveIfAccepted(Attempt<?, ?> attempt, Window.Permit permit) {
    if (permit.hasLeft()) {
      return;
    }
    Connection connection = attempt.connection();
    QueueingDelay.Sample sample = connection.delay.sample();
    boolean hasAnswered = sample != null && sample.isLaterThan(attempt);
    if ((hasAnswered && !sample.isCongested()) || connection.progress.hasNewWorkAfter(attempt)) {
      permit.leave(Signal.ofCompletion(attempt, window));
    } else if (attempt.limit.elapsedMs() >= PERMIT_MAX_MS) {
      // While the node answers, the calls behind this one keep their time.
      permit.leave(hasAnswered ? Signal.DELAYED : Signal.NONE);
    }
  }
}

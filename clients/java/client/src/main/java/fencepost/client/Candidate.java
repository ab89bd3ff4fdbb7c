package fencepost.client;

/**
 * Reports the outages during an election, which no exception does. The timer drives it, because one
 * attempt can take longer than a timeout.
 */
final class Candidate {
  private final Calls calls;
  private final String resource;
  private final long timeoutMs;
  private final long startNanos = System.nanoTime();

  /** The last failure of the present outage, or null if there is none. */
  private CallFailedException failure;

  private Deadline nextReport;
  private boolean warned;

  Candidate(Calls calls, String resource, long timeoutMs) {
    this.calls = calls;
    this.resource = resource;
    this.timeoutMs = timeoutMs;
  }

  synchronized void failed(CallFailedException latest) {
    if (failure == null) {
      // A retry that waits in the queue has no response. Its first probe ends the outage.
      nextReport = Deadline.after(Math.max(timeoutMs, Calls.ATTEMPT_MS));
      warned = false;
    }
    failure = latest.isOutage() ? latest : null;
  }

  synchronized void reachedCluster() {
    failure = null;
  }

  synchronized void tick() {
    if (failure == null || !nextReport.hasPassed()) {
      return;
    }
    nextReport = Deadline.after(timeoutMs);
    if (calls.events != null) {
      calls.events.notAcquired(resource, System.nanoTime() - startNanos, failure);
    }
    if (!warned) {
      warned = true;
      calls.warnings.addOrCount(
          "candidate in an outage",
          resource,
          "the candidate for %s cannot reach the cluster, and keeps waiting: %s"
              .formatted(resource, failure.getMessage()));
    }
  }
}

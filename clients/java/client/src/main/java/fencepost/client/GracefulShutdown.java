package fencepost.client;

/**
 * A shutdown that lets running work finish undisturbed. The client stays usable until {@link
 * #close}.
 *
 * <p>The timeout limits the waits of both methods together, which an interrupt does not end. Leases
 * that are open when the client closes are lost, and their locks expire. It does not limit the wait
 * of {@link FencepostClient#close} for the releases of closed leases.
 */
public final class GracefulShutdown implements AutoCloseable {
  private final FencepostClient client;
  private final Calls calls;
  private final Deadline end;

  GracefulShutdown(FencepostClient client, Calls calls, Deadline end) {
    this.client = client;
    this.calls = calls;
    this.end = end;
  }

  /**
   * Waits until no lease with a {@linkplain HoldOptions#withAtMost maximum} is held, and briefly
   * for the listener. Such jobs, which include ShedLock's, end by themselves, whereas a leader may
   * hold its lock until you stop it.
   */
  public void awaitJobs() {
    Threads.await(() -> end.hasPassed() || !client.renewer.hasWork(Lease::hasMaximum));
    if (calls.events != null) {
      calls.events.flush();
    }
  }

  /** Waits until no lease is held or the timeout has passed, and closes the client. */
  @Override
  public void close() {
    Threads.await(() -> client.renewer.stopIfIdleOr(end.hasPassed()));
    client.close();
  }
}

package fencepost.client;

import fencepost.guard.InvalidArgumentException;
import io.grpc.Status;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.function.Supplier;

/** One call for a lock, a slot or a group, with all that it must give up if it fails. */
final class Hold {
  final Calls calls;
  final Renewer renewer;
  final Cleanup cleanup;
  final String holder;
  final Thread caller = Thread.currentThread();
  final long timeoutMs;

  /** How long a failure waits for the release of a grant. */
  final long failureWaitMs;

  /** Null unless the hold is part of an election. */
  Candidate candidate;

  final CountDownLatch done = new CountDownLatch(1);
  private final List<Lease> leases = new CopyOnWriteArrayList<>();
  private final List<CleanupJob> jobs = new CopyOnWriteArrayList<>();

  /** When the caller began to wait. It is 0 without a listener. */
  private final long startNanos;

  /** The resource or the semaphore that the hold is acquiring, or null if it has all. */
  volatile String wanted;

  private volatile Lane nextLane;

  /**
   * For how long a scheduled job may ask for its first grant, and otherwise 0. A later request
   * could repeat a run that has finished elsewhere.
   */
  private volatile long latestMs;

  /** The end of that time. It counts from the first call, which follows the loading of classes. */
  private volatile Deadline latest;

  /** Null if the hold does not wait. */
  private final Deadline waitEnd;

  /** What has kept the hold from the cluster when its wait ended, or null. */
  private volatile String outage;

  Hold(
      Calls calls,
      Renewer renewer,
      Cleanup cleanup,
      String holder,
      HoldOptions options,
      long startNanos) {
    this.calls = calls;
    this.renewer = renewer;
    this.cleanup = cleanup;
    this.holder = holder;
    this.startNanos = startNanos;
    waitEnd = options.waitMs > 0 ? Deadline.after(options.waitMs) : null;
    timeoutMs = options.timeoutOr(calls.timeoutMs);
    failureWaitMs = Math.min(options.timeoutOr(Cleanup.BRIEF_WAIT_MS), Cleanup.BRIEF_WAIT_MS);
    boolean isScheduledJob = options.atLeastMs > 0 && options.waitMs == 0;
    latestMs = isScheduledJob ? Math.max(options.atLeastMs, timeoutMs) : 0;
    nextLane = isScheduledJob ? Lane.BEGUN : Lane.NEW; // It passes a batch of other holds.
  }

  /** Returns a deadline that lets a call outlast an outage until the wait ends. */
  Deadline deadlineDuring(Deadline waitEnd) {
    return Deadline.after(Math.max(waitEnd.remainingMs(), timeoutMs));
  }

  /** Returns the hold's next call. Only the first joins the end of the window's queue. */
  <Q, R> Call<Q, R> newCall(Rpc<Q, R> rpc, Supplier<Q> request, Deadline deadline) {
    var call = new Call<>(rpc, request, deadline);
    if (latestMs > 0 && rpc != Rpc.RESUME) { // A ticket admits only one run, however late.
      latest = latest == null ? Deadline.after(latestMs) : latest;
      call.latest = latest;
    }
    call.lane = nextLane;
    call.afterOutage = this::noteOutage;
    nextLane = Lane.BEGUN;
    return call;
  }

  void noteOutage(CallFailedException failure) {
    noteOutage(failure.getMessage());
  }

  /** Notes an outage that has lasted until now. It counts only if the wait is over. */
  void noteOutage(String description) {
    if (waitEnd != null && waitEnd.hasPassed()) {
      outage = description;
    }
  }

  /**
   * Throws the outage that has ended the wait, if there was one. A refusal then does not show a
   * busy lock, because the release of a holder that has finished may have been lost.
   */
  void checkNoOutage(NotAcquiredException refusal) {
    boolean isLostInOutage = refusal.getCause() instanceof LeaseLostException loss && loss.isOutage;
    String cause = isLostInOutage ? refusal.getMessage() : outage;
    if (cause != null) {
      throw new CallFailedException(
          Status.UNAVAILABLE,
          "the wait for %s ended while the cluster was unavailable; try again later: %s"
              .formatted(refusal.resource(), cause));
    }
  }

  /** Sends the next call to the end of the window's queue, so that polls starve no new holds. */
  void beginPoll() {
    nextLane = Lane.NEW;
  }

  /** Has the renewer renew a lease. */
  void keep(Lease lease) {
    latestMs = 0;
    leases.add(lease);
    try {
      renewer.add(lease);
    } catch (ClientClosedException e) {
      leases.remove(lease); // The acquisition releases the grant.
      throw e;
    }
  }

  void giveUp(CleanupJob job) {
    jobs.add(cleanup.add(job));
  }

  /** Gives up a lease that the hold no longer needs. */
  void release(Lease lease) {
    lease.markClosed(0);
    leases.remove(lease);
    jobs.add(lease.giveUp());
  }

  /** Starts the cleanup of all that the hold has given up, and returns it without waiting. */
  List<CleanupJob> startCleanup() {
    cleanup.await(jobs, 0);
    return jobs;
  }

  /** Starts the minimum now, and the maximum at the given time. This is a hold's last step. */
  void begin(List<Lease> result, HoldOptions options, Moment start) {
    Deadline minimum = Deadline.after(options.atLeastMs);
    var maximum = new Interval(start, options.atMostMs);
    result.forEach(lease -> lease.begin(minimum, maximum, options));
    if (maximum.remainingMs() < Renewer.TICK_MS) {
      renewer.wake();
    }
  }

  void emitAcquired(Lease lease) {
    wanted = null;
    if (startNanos != 0) {
      lease.emitAcquired(startNanos);
    }
  }

  void emitNotAcquired(Throwable outcome) {
    boolean invalid =
        outcome instanceof InvalidArgumentException
            || outcome instanceof CallFailedException failure
                && failure.code() == Status.Code.INVALID_ARGUMENT;
    if (startNanos != 0 && wanted != null && !invalid) {
      calls.events.notAcquired(wanted, System.nanoTime() - startNanos, outcome);
    }
  }

  /** Releases all leases after a failure, and waits briefly for the cleanup. */
  void abandon(Throwable failure) {
    // This loop needs no memory. If the rest fails, the renewer releases the leases.
    for (int i = 0; i < leases.size(); i++) {
      leases.get(i).markClosed(0);
    }
    leases.forEach(lease -> jobs.add(lease.giveUp()));
    if (failure instanceof FencepostException error) {
      error.setEffect(!jobs.isEmpty());
    }
    long waitMs = jobs.stream().anyMatch(CleanupJob::knowsToken) ? failureWaitMs : 0;
    if (failure instanceof InterruptedException || failure instanceof ClientClosedException) {
      waitMs = Cleanup.CANCELLED_WAIT_MS;
    }
    cleanup.await(jobs, waitMs);
  }
}

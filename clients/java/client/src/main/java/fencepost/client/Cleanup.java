package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.Context;
import java.util.ArrayDeque;
import java.util.Comparator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Queue;
import java.util.Set;

/**
 * The queue of all withdrawals, releases and last renewals. It retries each until its lock has
 * expired anyway, because the caller cannot repeat it.
 *
 * <p>Each job gets its first attempt immediately. After a failure, one job at a time probes the
 * cluster, and the first success starts the others.
 *
 * <p>A job stays in one set until it ends, so an Error between two steps cannot lose it.
 */
final class Cleanup {
  /** A job takes about 1 kB. */
  static final int FAILED_MAX = 10_000;

  /** How long a caller that has been cancelled waits for its cleanup. */
  static final long CANCELLED_WAIT_MS = 250;

  /** How long a failed hold that knows a token waits, and the least that closing does. */
  static final long BRIEF_WAIT_MS = 2_000;

  /** How long the end of a hold waits for the cleanup of a semaphore's queue. */
  private static final long QUEUE_WAIT_MS = 1_000;

  private static final String CLOSED = "the client is closed";
  private static final int THREADS_MAX = 32;
  private static final long PAUSE_MAX_MS = 1_000;

  private final Calls calls;
  private final int failedMax;
  private final Set<CleanupJob> jobs = new LinkedHashSet<>();

  /** Shared by the probing jobs, so that the timeout grows for a slow node. */
  private final Backoff outageBackoff = new Backoff(Calls.ATTEMPT_MS);

  /**
   * The jobs that may start, and some that have since. Without it, each of thousands of callers
   * would search all jobs. Each tick derives it anew.
   */
  private final Queue<CleanupJob> startable = new ArrayDeque<>();

  /** Counts from the newest job or the last response, whichever is later. */
  private Deadline patience = Deadline.after(0);

  /** Until when the last response shows that the cluster completes jobs. */
  private volatile Deadline advancing = Deadline.after(0);

  private int threads;
  private int failed;
  private boolean inOutage;
  private boolean probing;
  private boolean closed;

  Cleanup(Calls calls, int failedMax) {
    this.calls = calls;
    this.failedMax = failedMax;
  }

  /** Returns how long to retry the cleanup of a hold. */
  long retryMs(HoldOptions options) {
    return Math.max(
        options.leaseMs() + options.waitMs, Math.max(options.timeoutMs, calls.timeoutMs));
  }

  /** Adds a job, which starts with {@link #await} or the next {@link #tick}. */
  synchronized CleanupJob add(CleanupJob job) {
    jobs.add(job);
    try {
      patience = Deadline.after(calls.timeoutMs);
      startable.add(job);
    } catch (OutOfMemoryError e) {
      // The next tick finds the job.
    }
    if (closed) {
      giveUp(job, CLOSED, CLOSED);
    }
    return job;
  }

  /**
   * Waits for jobs for a limited time, which an interrupt or a cancelled gRPC context shortens. It
   * keeps the interrupt status.
   */
  void await(List<CleanupJob> awaited, long waitMs) {
    await(awaited, List.of(), waitMs, calls.timeoutMs);
  }

  /**
   * Also waits briefly for the jobs that leave the queue of a semaphore. A wait of the whole
   * timeout ends with a warning about the unfinished jobs.
   */
  void await(List<CleanupJob> awaited, List<CleanupJob> queueCleanup, long waitMs, long timeoutMs) {
    Deadline deadline = Deadline.after(waitMs);
    Deadline queueEnd = Deadline.after(Math.min(QUEUE_WAIT_MS, waitMs));
    if (!Context.current().isCancelled()) {
      try {
        // The usual release needs no second thread. A short wait would cut its attempt off.
        if (awaited.size() == 1 && waitMs > BRIEF_WAIT_MS && claim(awaited.get(0))) {
          run(awaited.get(0), Lane.CLEANUP, new Backoff(Calls.ATTEMPT_MS), deadline);
        }
        awaitUntil(awaited, deadline);
        awaitUntil(queueCleanup, queueEnd);
        if (waitMs >= timeoutMs && warnAboutAll(awaited)) {
          calls.warnings.awaitWritten(); // The program may end next.
        }
        return;
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
    }
    Deadline soon = Deadline.after(Math.min(CANCELLED_WAIT_MS, deadline.remainingMs()));
    Threads.uninterruptibly(() -> awaitUntil(awaited, soon));
    Deadline earlier = queueEnd.remainingMs() < soon.remainingMs() ? queueEnd : soon;
    Threads.uninterruptibly(() -> awaitUntil(queueCleanup, earlier));
  }

  /** Like {@link #await}, but neither an interrupt nor a cancelled context shortens the wait. */
  void awaitInFull(List<CleanupJob> awaited, List<CleanupJob> queueCleanup, long timeoutMs) {
    Deadline deadline = Deadline.after(timeoutMs);
    await(awaited, queueCleanup, timeoutMs, timeoutMs);
    Threads.uninterruptibly(() -> awaitUntil(awaited, deadline));
  }

  private void awaitUntil(List<CleanupJob> awaited, Deadline deadline) throws InterruptedException {
    if (awaited.stream().anyMatch(job -> job.done.getCount() > 0)) {
      dispatch();
      for (CleanupJob job : awaited) {
        job.done.await(deadline.remainingMs(), MILLISECONDS);
      }
    }
  }

  /**
   * Warns about the unfinished jobs, unless they only wait behind others that complete. Returns
   * whether any job has a warning, also an older one.
   */
  private synchronized boolean warnAboutAll(List<CleanupJob> awaited) {
    boolean warned = false;
    for (CleanupJob job : awaited) {
      if (!job.warned && jobs.contains(job) && (job.failure != null || !isAdvancing())) {
        warnAbout(job);
      }
      warned |= job.warned;
    }
    return warned;
  }

  private void warnAbout(CleanupJob job) {
    String cause = job.failure == null ? "no response" : job.failure;
    calls.warnings.addOrCount(
        "release is late",
        job.resource,
        "cannot release " + job.resource + " yet; retrying in the background: " + cause);
    job.warned = true;
  }

  private synchronized boolean claim(CleanupJob job) {
    if (job.running || job.failure != null || !jobs.contains(job)) {
      return false;
    }
    job.running = true;
    return true;
  }

  /** Starts the jobs that may run now. */
  private synchronized void dispatch() {
    if (inOutage && !probing && failed > 0) {
      jobs.stream()
          .filter(job -> !job.running && job.failure != null)
          .min((a, b) -> Long.signum(a.failedNanos - b.failedNanos))
          .ifPresent(job -> probing = start(job, true));
    }
    while (threads < THREADS_MAX && !startable.isEmpty()) {
      if (mayStart(startable.peek()) && !start(startable.peek(), false)) {
        return;
      }
      startable.remove();
    }
  }

  private boolean mayStart(CleanupJob job) {
    return !job.running && (job.failure == null || !inOutage) && jobs.contains(job);
  }

  private void findStartable() {
    startable.clear();
    jobs.stream().filter(this::mayStart).forEach(startable::add);
  }

  private boolean start(CleanupJob job, boolean isProbe) {
    long attemptMs = job.failure == null ? Calls.ATTEMPT_MS : outageBackoff.attemptMs();
    Backoff backoff = isProbe ? outageBackoff : new Backoff(attemptMs);
    job.running = calls.threads.tryWork(() -> work(job, backoff, isProbe));
    threads += job.running ? 1 : 0;
    return job.running;
  }

  private void work(CleanupJob job, Backoff backoff, boolean isProbe) {
    try {
      // The probe is only one call, and all failed jobs wait for it.
      long pauseMs = run(job, isProbe ? Lane.IMMEDIATE : Lane.CLEANUP, backoff, job.end);
      if (isProbe) {
        Thread.sleep(Math.min(pauseMs, PAUSE_MAX_MS));
      }
    } catch (InterruptedException e) {
      // The job is still in the queue.
    } finally {
      synchronized (this) {
        threads--;
        probing &= !isProbe;
      }
    }
    dispatch();
  }

  /** Makes one attempt at a job that is marked as running. Returns the pause before the next. */
  private long run(CleanupJob job, Lane lane, Backoff backoff, Deadline deadline)
      throws InterruptedException {
    try {
      job.attempt(calls, lane, backoff, deadline);
      job.succeeded = true;
      recordSuccess(job);
      return 0;
    } catch (CallFailedException e) {
      return recordFailure(job, e);
    } finally {
      synchronized (this) {
        job.running = false;
        if (mayStart(job)) {
          startable.add(job);
        }
      }
    }
  }

  private synchronized void recordSuccess(CleanupJob job) {
    remove(job);
    patience = Deadline.after(calls.timeoutMs);
    advancing = Deadline.after(Math.min(calls.timeoutMs, BRIEF_WAIT_MS));
    if (inOutage) {
      inOutage = false;
      findStartable();
    }
  }

  /** Returns whether the cluster has just completed a job. */
  boolean isAdvancing() {
    return !advancing.hasPassed();
  }

  private synchronized long recordFailure(CleanupJob job, CallFailedException failure) {
    if (job.pauseMs < 0) {
      giveUp(job, failure.code().name(), failure.getMessage());
    } else if (jobs.contains(job)) {
      inOutage = true;
      failed += job.failure == null ? 1 : 0;
      job.failure = failure.getMessage();
      job.failedNanos = System.nanoTime();
      if (failed > failedMax) {
        String reason = "more than " + failedMax + " releases are failing";
        jobs.stream()
            .filter(other -> other.failure != null)
            .min(Comparator.comparingLong(other -> other.end.remainingMs()))
            .ifPresent(first -> giveUp(first, reason, reason));
      }
    }
    return Math.max(job.pauseMs, 0);
  }

  private boolean remove(CleanupJob job) {
    if (!jobs.remove(job)) {
      return false;
    }
    if (job.failure != null && --failed == 0) {
      outageBackoff.reset();
    }
    job.done.countDown();
    notifyAll();
    return true;
  }

  /** The warnings of one cause are combined. Only the reason appears in the log. */
  private void giveUp(CleanupJob job, String cause, String reason) {
    if (remove(job)) {
      job.warned = true;
      calls.warnings.addOrCount(
          "gave up: " + cause,
          job.resource,
          "gave up releasing "
              + job.resource
              + ", which may be locked until it expires: "
              + reason);
    }
  }

  /** Starts jobs, and warns about those that are late. It does not block. */
  synchronized void tick() {
    for (CleanupJob job : failed == 0 ? List.<CleanupJob>of() : List.copyOf(jobs)) {
      if (job.failure == null) {
        continue;
      }
      if (job.end.hasPassed()) {
        giveUp(job, "time is up", job.failure);
      } else if (!job.warned && job.end.elapsedMs() >= calls.timeoutMs) {
        warnAbout(job);
      }
    }
    findStartable();
    dispatch();
  }

  /**
   * Waits for the jobs, until one timeout has passed without a new job and without a response, but
   * at least briefly.
   */
  synchronized void drain() {
    dispatch();
    Deadline earliest = Deadline.after(BRIEF_WAIT_MS);
    Threads.uninterruptibly(() -> {
      while (!jobs.isEmpty() && !(earliest.hasPassed() && patience.hasPassed())) {
        MILLISECONDS.timedWait(this, Math.max(earliest.remainingMs(), patience.remainingMs()));
      }
    });
  }

  /** Drains, and then gives the rest up. */
  synchronized void close() {
    drain();
    closed = true;
    for (CleanupJob job : List.copyOf(jobs)) {
      giveUp(job, CLOSED, CLOSED + (job.failure == null ? "" : "; " + job.failure));
    }
  }
}

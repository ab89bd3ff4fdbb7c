package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import io.grpc.Status;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;

/**
 * One hold of several resources.
 *
 * <p>It waits for a resource only while it holds just those that sort before it, so two holds
 * cannot deadlock. Once a hold with a wait has the first resource, it tries all others at once. A
 * hold without a wait does not, because two overlapping ones could then both fail.
 *
 * <p>The loss of an earlier lease interrupts the wait for a later one. That wait has its own
 * thread, because such an interrupt of the caller could not be told from one by the application.
 */
final class GroupAcquisition {
  private static final int RESOURCES_MAX = 64;

  /** The order of clients in all languages. That of strings differs beyond U+D7FF. */
  static final Comparator<String> BY_UTF_8 =
      Comparator.comparing(name -> name.getBytes(UTF_8), Arrays::compareUnsigned);

  private final Hold hold;
  private final List<String> resources;
  private final HoldOptions options;
  private final List<Lease> leases = new CopyOnWriteArrayList<>();
  private final FutureTask<Void> task = new FutureTask<>(this::acquireEach);

  GroupAcquisition(Hold hold, List<String> resources, HoldOptions options) {
    this.hold = hold;
    this.resources = resources;
    this.options = options;
  }

  /** Checks the names, removes duplicates, and sorts the rest. */
  static List<String> sorted(Collection<String> resources) {
    List<String> names = required("resources", resources).stream().distinct().toList();
    if (names.isEmpty() || names.size() > RESOURCES_MAX) {
      throw new InvalidArgumentException(
          "resources", "must be 1 to " + RESOURCES_MAX + " different names, not " + names.size());
    }
    names.forEach(Sequencer::checkResource);
    return names.stream().sorted(BY_UTF_8).toList();
  }

  LeaseGroup run() throws NotAcquiredException, InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    Thread worker = Threads.daemon("fencepost-group", task);
    worker.start();
    try {
      return awaitGroup();
    } finally {
      if (task.cancel(true) || task.isCancelled()) {
        Threads.uninterruptibly(worker::join);
      }
    }
  }

  private LeaseGroup awaitGroup() throws NotAcquiredException, InterruptedException {
    try {
      task.get();
    } catch (CancellationException e) {
      // A lease is lost, which the check below reports.
    } catch (ExecutionException e) {
      if (e.getCause() instanceof NotAcquiredException refusal) {
        throw refusal;
      }
      if (e.getCause() instanceof Error error) {
        throw error;
      }
      throw e.getCause() instanceof RuntimeException failure
          ? failure
          : new IllegalStateException(e.getCause());
    }
    var group = new LeaseGroup(leases);
    try {
      group.check();
      hold.begin(leases, options, hold.calls.now());
      return group;
    } catch (LeaseLostException loss) {
      hold.calls.checkOpen();
      throw NotAcquiredException.lost(loss.resource, loss);
    }
  }

  private Void acquireEach() throws NotAcquiredException, InterruptedException {
    Deadline waitEnd = Deadline.after(options.waitMs);
    acquireNext(waitEnd);
    if (resources.size() > 2 && !waitEnd.hasPassed()) {
      tryOthers(waitEnd);
      awaitReleases(Deadline.after(waitEnd.remainingMs() + hold.timeoutMs));
    }
    while (leases.size() < resources.size()) {
      acquireNext(waitEnd);
    }
    return null;
  }

  private void acquireNext(Deadline waitEnd) throws NotAcquiredException, InterruptedException {
    HoldOptions rest = options.withWait(Duration.ofMillis(waitEnd.remainingMs()));
    keep(new Acquisition(hold, resources.get(leases.size()), rest).run());
  }

  /** Adds the next lease to the group. The listener learns of no other leases. */
  private void keep(Lease lease) {
    hold.emitAcquired(lease);
    leases.add(lease);
    hold.wanted = leases.size() < resources.size() ? resources.get(leases.size()) : null;
    lease.onLost(loss -> task.cancel(true));
  }

  /** Keeps the resources before the first that it cannot get, and gives the later ones back. */
  private void tryOthers(Deadline waitEnd) throws InterruptedException {
    HoldOptions noWait = options.withWait(Duration.ZERO);
    var tries = new ArrayList<BackgroundAcquisition>(resources.size());
    try {
      for (String resource : resources.subList(1, resources.size())) {
        var next =
            new BackgroundAcquisition(
                new Acquisition(hold, resource, noWait, waitEnd.remainingMs()));
        if (!next.tryStart(hold.calls.threads)) {
          break;
        }
        tries.add(next);
      }
      boolean hasGap = false;
      for (BackgroundAcquisition each : tries) {
        Optional<Lease> lease = outcome(each);
        hasGap |= lease.isEmpty();
        lease.ifPresent(hasGap ? hold::release : this::keep);
      }
    } finally {
      // This loop needs no memory. A try that outlived the hold would keep its lock forever.
      for (int i = 0; i < tries.size(); i++) {
        tries.get(i).stop();
      }
    }
  }

  private static Optional<Lease> outcome(BackgroundAcquisition request)
      throws InterruptedException {
    request.awaitEnd(Limits.FOREVER_MS);
    try {
      request.throwFailure();
    } catch (CallFailedException e) {
      // A quota may have room when it is this resource's turn.
      if (!e.isLimitRefusal()) {
        throw e;
      }
    }
    return request.lease();
  }

  /** Fails the hold unless the cluster confirms each release, because a wait could deadlock. */
  private void awaitReleases(Deadline end) throws InterruptedException {
    for (CleanupJob job : hold.startCleanup()) {
      if (!job.done.await(end.remainingMs(), MILLISECONDS) || !job.succeeded) {
        throw new CallFailedException(
            Status.UNAVAILABLE,
            "cannot wait for " + hold.wanted + ": the release of " + job.resource + " has failed");
      }
    }
  }
}

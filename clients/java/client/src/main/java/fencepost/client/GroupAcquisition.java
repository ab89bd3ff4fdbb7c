package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;
import static java.nio.charset.StandardCharsets.UTF_8;

import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;

/**
 * One hold of several resources, which it acquires one after the other.
 *
 * <p>The loss of an earlier lease interrupts the wait for a later one. That wait has its own
 * thread, because such an interrupt of the caller could not be told from one by the application.
 */
final class GroupAcquisition {
  private static final int RESOURCES_MAX = 64;

  /** The order of clients in all languages. That of strings differs beyond U+D7FF. */
  private static final Comparator<String> BY_UTF_8 =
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
    for (String resource : resources) {
      hold.wanted = resource;
      HoldOptions rest = options.withWait(Duration.ofMillis(waitEnd.remainingMs()));
      Lease lease = new Acquisition(hold, resource, rest).run();
      hold.emitAcquired(lease);
      leases.add(lease);
      lease.onLost(loss -> task.cancel(true));
    }
    return null;
  }
}

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;

/**
 * Renews the leases of a client, and notices when they end.
 *
 * <p>One timer thread reads the clock and makes no calls, so a node that hangs cannot delay the
 * notice of a loss. Each batch of renewals runs on a pool thread.
 */
final class LeaseKeeper {
  /** Timers do not count a suspend, so the thread reads the clock at least this often. */
  private static final long TICK_MS = 100;

  private static final int RENEW_ITEMS_MAX = 400;
  private static final int PARALLEL_RELEASES = 32;

  private final Transport transport;
  private final Set<Lease> leases = ConcurrentHashMap.newKeySet();
  private final Thread timer = Threads.daemon("fencepost-timer", this::run);
  private volatile boolean stopped;

  LeaseKeeper(Transport transport) {
    this.transport = transport;
    timer.start();
  }

  static long attemptMs(long ttlMs) {
    return Math.min(Transport.ATTEMPT_MS, ttlMs / 6);
  }

  /** Returns an outcome of a response. A missing one counts as an unknown grant. */
  static RenewOutcome outcome(RenewResponse response, int index) {
    return index < response.getOutcomesCount()
        ? response.getOutcomes(index)
        : RenewOutcome.getDefaultInstance();
  }

  synchronized void add(Lease lease) {
    if (stopped) {
      throw new ClientClosedException();
    }
    leases.add(lease);
    if (untilEventMs(lease) < TICK_MS) {
      wake();
    }
  }

  void remove(Lease lease) {
    leases.remove(lease);
  }

  void wake() {
    LockSupport.unpark(timer);
  }

  /** Ends all leases, notifies their holders, and refuses new leases. */
  synchronized void stop() {
    stopped = true;
    leases.forEach(lease -> lease.lose("the client was closed"));
    wake();
  }

  /** Releases all leases within one timeout. */
  void releaseAll() {
    Deadline deadline = Deadline.after(transport.timeoutMs);
    Queue<Lease> queue = new ConcurrentLinkedQueue<>(leases);
    Runnable drain =
        () ->
            Stream.generate(queue::poll)
                .takeWhile(Objects::nonNull)
                .forEach(lease -> lease.giveUp(deadline));
    Stream.generate(() -> CompletableFuture.runAsync(drain, Threads.POOL))
        .limit(Math.min(PARALLEL_RELEASES, queue.size()))
        .toList()
        .forEach(CompletableFuture::join);
  }

  private void run() {
    while (!stopped) {
      if (leases.stream().anyMatch(lease -> lease.untilRenewalMs() <= 0)) {
        startRenewals();
      }
      long sleepMs = TICK_MS;
      for (Lease lease : leases) {
        if (lease.untilLimitMs() <= 0 && !lease.isHeld()) {
          lease.releasing = true;
          Threads.POOL.execute(() -> lease.giveUp(Deadline.after(transport.timeoutMs)));
        } else {
          sleepMs = Math.min(sleepMs, untilEventMs(lease));
        }
      }
      LockSupport.parkNanos(MILLISECONDS.toNanos(sleepMs));
    }
  }

  private static long untilEventMs(Lease lease) {
    return Math.min(lease.untilLimitMs(), Math.min(lease.untilExpiryMs(), lease.untilRenewalMs()));
  }

  /** Also renews the leases that are nearly due, so that many leases form few batches. */
  private void startRenewals() {
    List<Lease> due =
        leases.stream().filter(lease -> lease.untilRenewalMs() <= lease.ttlMs / 12).toList();
    due.forEach(lease -> lease.renewing = true);
    for (int from = 0; from < due.size(); from += RENEW_ITEMS_MAX) {
      start(due.subList(from, Math.min(from + RENEW_ITEMS_MAX, due.size())));
    }
  }

  private void start(List<Lease> batch) {
    var own = new ArrayList<>(batch);
    Threads.POOL.execute(() -> renew(own));
  }

  /** Tries until a node answers or all leases of the batch have ended. */
  private void renew(List<Lease> batch) {
    long shortestTtlMs = batch.stream().mapToLong(lease -> lease.ttlMs).min().orElseThrow();
    try {
      var reply =
          transport.call(
              Rpc.RENEW,
              () -> request(batch),
              attemptMs(shortestTtlMs),
              Deadline.after(batch.stream().mapToLong(lease -> lease.ttlMs).max().orElseThrow()),
              failure -> {
                batch.forEach(lease -> lease.renewalFailure = failure);
                return !isDeniedInPart(failure, batch);
              });
      for (int i = 0; i < batch.size(); i++) {
        batch.get(i).renewed(outcome(reply.response(), i), reply.sent());
      }
    } catch (RuntimeException | InterruptedException e) {
      if (e instanceof CallFailedException failure && isDeniedInPart(failure, batch)) {
        int half = batch.size() / 2;
        start(batch.subList(0, half));
        start(batch.subList(half, batch.size()));
        return;
      }
      // The timer reports each lease that has ended, and renews any other again.
    }
    batch.forEach(lease -> lease.renewing = false);
    wake();
  }

  /** Returns whether a withdrawn permission for one resource may have failed the others. */
  private static boolean isDeniedInPart(CallFailedException failure, List<Lease> batch) {
    return failure.code() == Status.Code.PERMISSION_DENIED && batch.size() > 1;
  }

  /** Removes ended leases from the batch: a renewal would keep their resources locked. */
  private static RenewRequest request(List<Lease> batch) {
    batch.removeIf(lease -> !lease.isHeld());
    if (batch.isEmpty()) {
      throw new CancellationException();
    }
    return RenewRequest.newBuilder()
        .addAllItems(batch.stream().map(lease -> lease.grant).toList())
        .build();
  }
}

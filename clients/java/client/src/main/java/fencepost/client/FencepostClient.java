package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * A client of a fencepost cluster. It is thread-safe, and one is enough for a process.
 *
 * <pre>{@code
 * try (Lease lease = client.hold("reports", Duration.ofMinutes(1))) {
 *   writeReport(lease.token());
 * }
 * }</pre>
 *
 * <p>To cancel a call, interrupt its thread. Every call can throw {@link InvalidArgumentException},
 * {@link CallFailedException} and {@link ClientClosedException}.
 */
public final class FencepostClient implements AutoCloseable {
  private final Transport transport;
  private final LeaseKeeper keeper;
  private final String holderStart;

  /** One future for each hold that is still acquiring or withdrawing. */
  private final Set<CompletableFuture<Void>> acquiring = ConcurrentHashMap.newKeySet();

  private FencepostClient(ClientOptions options) {
    holderStart = options.holder == null ? Identities.process() : options.holder;
    transport = new Transport(options);
    keeper = new LeaseKeeper(transport);
  }

  /** Creates a client, which contacts the cluster at its first call. */
  public static FencepostClient create(ClientOptions options) {
    return new FencepostClient(required("options", options));
  }

  /**
   * Creates a client from the FENCEPOST_* variables. Without them, it uses {@code fencepost dev}.
   */
  public static FencepostClient fromEnv() {
    return create(ClientOptions.fromEnv());
  }

  /** Acquires a lock if it is free. */
  public Lease hold(String resource) throws NotAcquiredException, InterruptedException {
    return hold(resource, HoldOptions.defaults());
  }

  /** Acquires a lock, and waits in its queue for up to the given time. */
  public Lease hold(String resource, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return hold(resource, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires a lock. Locks are not reentrant: each call is a new holder.
   *
   * @throws NotAcquiredException if another holder has the lock until the wait ends
   * @throws InterruptedException after the request was withdrawn, and any grant released
   */
  public Lease hold(String resource, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    Sequencer.checkResource(resource);
    required("options", options);
    return acquire(holder -> new Acquisition(transport, keeper, resource, holder, options).run());
  }

  /** Acquires a slot of a semaphore if one is free. */
  public Lease holdSlot(String resource, int slots)
      throws NotAcquiredException, InterruptedException {
    return holdSlot(resource, slots, HoldOptions.defaults());
  }

  /** Acquires a slot of a semaphore, and waits for up to the given time. */
  public Lease holdSlot(String resource, int slots, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return holdSlot(resource, slots, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires a slot of a semaphore, which at most {@code slots} holders (1 to 64) have at once.
   * Waiters are served in order.
   *
   * <p>The lease is that of the slot, such as {@code reports/slots/0} for the resource {@code
   * reports}, whose name has at most 148 characters. A token fences only the earlier holders of its
   * slot, so each slot needs its own mark in a guard.
   *
   * @throws NotAcquiredException if no slot is free until the wait ends
   * @throws InterruptedException after the request was withdrawn, and any grant released
   */
  public Lease holdSlot(String resource, int slots, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    SlotSearch.check(resource, slots);
    required("options", options);
    return acquire(
        holder -> new SlotSearch(transport, keeper, resource, slots, holder, options).run());
  }

  /** Acquires the locks of several resources if all are free. */
  public LeaseGroup holdAll(Collection<String> resources)
      throws NotAcquiredException, InterruptedException {
    return holdAll(resources, HoldOptions.defaults());
  }

  /** Acquires the locks of several resources, and waits for up to the given time in all. */
  public LeaseGroup holdAll(Collection<String> resources, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return holdAll(resources, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires the locks of 1 to 64 resources. It ignores duplicates, and acquires the locks in
   * sorted order, so that two calls cannot deadlock. They share one wait, during which the earlier
   * locks are held. If it fails, it has released them all.
   *
   * @throws NotAcquiredException if one lock is not free in time, or is lost during the call
   */
  public LeaseGroup holdAll(Collection<String> resources, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    List<String> sorted = GroupAcquisition.sorted(resources);
    required("options", options);
    return acquire(
        holder -> new GroupAcquisition(transport, keeper, sorted, holder, options).run());
  }

  private interface Acquirer<T> {
    T run(String holder) throws NotAcquiredException, InterruptedException;
  }

  /** Runs one hold under a new holder name. Closing the client waits for it. */
  private <T> T acquire(Acquirer<T> acquirer) throws NotAcquiredException, InterruptedException {
    var done = new CompletableFuture<Void>();
    acquiring.add(done);
    try {
      return acquirer.run(Identities.holder(holderStart));
    } finally {
      acquiring.remove(done);
      done.complete(null);
    }
  }

  /**
   * Waits to become the leader, without a time limit and through outages. Closing the lease
   * resigns.
   */
  public Lease elect(String resource) throws InterruptedException {
    return elect(resource, HoldOptions.defaults());
  }

  /** Like {@link #elect(String)}, with options. It ignores their wait. */
  public Lease elect(String resource, HoldOptions options) throws InterruptedException {
    required("options", options);
    while (true) {
      try {
        return hold(resource, options.withWait(Duration.ofMillis(Limits.DAY_MS)));
      } catch (NotAcquiredException e) {
        // The longest wait of the protocol has ended, so join the queue again.
      } catch (CallFailedException e) {
        if (!e.isRetryable()) {
          throw e;
        }
      }
    }
  }

  /** Returns who holds a resource, and how many wait for it. */
  public LockState inspect(String resource) throws InterruptedException {
    Sequencer.checkResource(resource);
    return new LockState(transport.inspect(resource, Deadline.after(transport.timeoutMs)));
  }

  /**
   * Withdraws all waiting holds, reports all open leases as lost, and releases them. It returns
   * when this is done or has timed out. Stop your work first.
   */
  @Override
  public synchronized void close() {
    transport.beginClosing();
    keeper.stop();
    // Waiters go first, or the releases would pass locks to them.
    List.copyOf(acquiring).forEach(CompletableFuture::join);
    keeper.releaseAll();
    transport.close();
  }
}

package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import java.time.Duration;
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
    var done = new CompletableFuture<Void>();
    acquiring.add(done);
    try {
      return new Acquisition(transport, keeper, resource, Identities.holder(holderStart), options)
          .run();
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

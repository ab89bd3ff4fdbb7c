package fencepost.shedlock;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.client.FencepostClient;
import fencepost.client.FencepostException;
import fencepost.client.HoldOptions;
import fencepost.client.Lease;
import fencepost.client.LeaseLostException;
import fencepost.client.NotAcquiredException;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ConcurrentLinkedDeque;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;

/**
 * Keeps ShedLock's locks in a fencepost cluster, and gives each run of a task a fencing token.
 *
 * <p>The name of the lock is the resource. The TTL is {@code lockAtMostFor}: tasks do not check for
 * a loss, so with a shorter one, an outage could start a second run.
 */
public final class FencepostLockProvider implements ExtensibleLockProvider {
  private static final Duration TTL_MIN = Duration.ofMillis(100);
  private static final Duration TTL_MAX = Duration.ofHours(24);

  /** The locks of each thread, innermost first. Another thread may extend or unlock them. */
  private static final ThreadLocal<Deque<Lease>> ACTIVE =
      ThreadLocal.withInitial(ConcurrentLinkedDeque::new);

  private final FencepostClient client;

  /** Creates a provider. Close the client only after all tasks have ended. */
  public FencepostLockProvider(FencepostClient client) {
    this.client = required("client", client);
  }

  /**
   * Returns the token, the resource and the headers of the innermost lock that this thread has
   * taken.
   *
   * @throws IllegalStateException if the thread runs no locked task
   */
  public static Sequencer current() {
    Lease lease = ACTIVE.get().peek();
    if (lease == null) {
      throw new IllegalStateException(
          "this thread holds no lock: read the token on the thread of the locked task");
    }
    return lease.sequencer();
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    checkAtLeast(required("configuration", configuration));
    Duration ttl =
        Collections.min(
            List.of(TTL_MAX, Collections.max(List.of(TTL_MIN, configuration.getLockAtMostFor()))));
    var options =
        HoldOptions.defaults().withTtl(ttl).withAtMost(until(configuration.getLockAtMostUntil()));
    try {
      Lease lease = client.hold(configuration.getName(), options);
      ACTIVE.get().push(lease);
      return Optional.of(new HeldLock(configuration, lease, ACTIVE.get()));
    } catch (NotAcquiredException e) {
      return Optional.empty();
    } catch (FencepostException | InterruptedException e) {
      throw failure("acquire", configuration, e);
    }
  }

  /**
   * No lease lasts longer after its holder has gone. A silent cut would let the task run too often.
   */
  private static void checkAtLeast(LockConfiguration configuration) {
    if (configuration.getLockAtLeastFor().compareTo(TTL_MAX) > 0) {
      throw new InvalidArgumentException(
          "lockAtLeastFor", "must be at most 24 h, but is " + configuration.getLockAtLeastFor());
    }
  }

  private static Duration until(Instant end) {
    Duration rest = Duration.between(ClockProvider.now(), end);
    return rest.isNegative() ? Duration.ZERO : rest;
  }

  private static LockException failure(
      String action, LockConfiguration configuration, Exception cause) {
    if (cause instanceof InterruptedException) {
      Thread.currentThread().interrupt();
    }
    return new LockException("cannot " + action + " the lock " + configuration.getName(), cause);
  }

  private static final class HeldLock extends AbstractSimpleLock {
    private static final System.Logger LOG = System.getLogger("fencepost.shedlock");

    private final Lease lease;
    private final Deque<Lease> active;

    HeldLock(LockConfiguration configuration, Lease lease, Deque<Lease> active) {
      super(configuration);
      this.lease = lease;
      this.active = active;
    }

    @Override
    protected void doUnlock() {
      end(Collections.min(List.of(TTL_MAX, until(lockConfiguration.getLockAtLeastUntil()))));
    }

    @Override
    protected Optional<SimpleLock> doExtend(LockConfiguration extended) {
      checkAtLeast(extended);
      try {
        lease.extend(extended.getLockAtMostFor());
        return Optional.of(new HeldLock(extended, lease, active));
      } catch (LeaseLostException e) {
        // ShedLock now treats this lock as invalid, and will never call doUnlock.
        end(Duration.ZERO);
        return Optional.empty();
      } catch (FencepostException | InterruptedException e) {
        throw failure("extend", extended, e);
      }
    }

    private void end(Duration rest) {
      active.remove(lease);
      try {
        lease.closeAfter(rest);
      } catch (LeaseLostException e) {
        // ShedLock unlocks in a finally block, where an exception would replace the task's result.
        LOG.log(Level.WARNING, "a task has outlasted its lock: {0}", e.getMessage());
      }
    }
  }
}

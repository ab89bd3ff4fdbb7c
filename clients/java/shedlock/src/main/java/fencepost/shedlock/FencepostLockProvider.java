package fencepost.shedlock;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.client.CallFailedException;
import fencepost.client.FencepostClient;
import fencepost.client.FencepostException;
import fencepost.client.HoldOptions;
import fencepost.client.Lease;
import fencepost.client.LeaseLostException;
import fencepost.client.LeaseWarnings;
import fencepost.client.NotAcquiredException;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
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
  private static final System.Logger LOG = System.getLogger("fencepost.shedlock");
  private static final Duration TTL_MIN = Duration.ofMillis(100);
  private static final Duration TTL_MAX = Duration.ofHours(24);

  /** ShedLock runs a task even if its time is already over, but a hold refuses a maximum of 0. */
  private static final Duration AT_MOST_MIN = Duration.ofMillis(1);

  private final FencepostClient client;

  /** Creates a provider. */
  public FencepostLockProvider(FencepostClient client) {
    this.client = required("client", client);
  }

  /**
   * Returns the token, the resource and the headers of the innermost lock that this thread has
   * taken.
   *
   * @throws IllegalStateException if the thread runs no locked task, if an extension of that lock
   *     has failed, or if the task may have entered an outer lock again that is lost
   */
  public static Sequencer current() {
    return ThreadLocks.innermost();
  }

  /**
   * Like {@link #current()}, for the lock with this name. Use it where locks are nested.
   *
   * @throws IllegalStateException if the thread has not taken this lock, or an extension has failed
   */
  public static Sequencer current(String name) {
    return ThreadLocks.named(required("name", name));
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    checkAtLeast(required("configuration", configuration));
    Duration ttl =
        Collections.min(List.of(TTL_MAX, longer(TTL_MIN, configuration.getLockAtMostFor())));
    Instant now = ClockProvider.now();
    Duration atLeast = restAtLeast(configuration, now);
    Duration atMost =
        rest(now, configuration.getLockAtMostUntil(), configuration.getLockAtMostFor());
    var options = HoldOptions.defaults().withTtl(ttl).withAtMost(longer(AT_MOST_MIN, atMost));
    boolean hasMinimum = !configuration.getLockAtLeastFor().isZero();
    if (hasMinimum) {
      // Only a minimum makes the hold a scheduled job, so it gets one however little is left.
      // In ShedLock, lockAtLeastFor also applies after a failure.
      options =
          options
              .withAtLeast(longer(TTL_MIN, atLeast))
              .withAtMost(longer(TTL_MIN, atMost))
              .withKeepAfterFailure(true);
    }
    try {
      Lease lease = client.hold(configuration.getName(), options);
      if (atLeast.compareTo(TTL_MIN) < 0) {
        lease.moveAtLeast(atLeast);
      }
      var task =
          new Task(
              lease,
              hasMinimum,
              ThreadLocks.add(configuration.getName(), lease),
              new AtomicBoolean());
      lease.onLost(task::warn);
      return Optional.of(new HeldLock(configuration, task));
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

  private static Duration longer(Duration one, Duration other) {
    return one.compareTo(other) >= 0 ? one : other;
  }

  private static Duration restAtLeast(LockConfiguration configuration, Instant now) {
    return rest(now, configuration.getLockAtLeastUntil(), configuration.getLockAtLeastFor());
  }

  /** Never exceeds the whole duration, even if ShedLock's clock is faked or has stepped back. */
  private static Duration rest(Instant now, Instant end, Duration whole) {
    Duration rest = Collections.min(List.of(whole, Duration.between(now, end)));
    return rest.isNegative() ? Duration.ZERO : rest;
  }

  private static LockException failure(
      String action, LockConfiguration configuration, Exception cause) {
    if (cause instanceof InterruptedException) {
      Thread.currentThread().interrupt();
    }
    return new LockException("cannot " + action + " the lock " + configuration.getName(), cause);
  }

  /** What all extensions of a lock share. */
  private record Task(
      Lease lease, boolean hasMinimum, ThreadLocks.Entry entry, AtomicBoolean warned) {
    void warn(LeaseLostException loss) {
      // A closing client keeps the lock for a while, and warns if the task outlasts that.
      if (loss.reason() != LeaseLostException.Reason.CLOSED && !warned.getAndSet(true)) {
        String text = "a task has outlasted its lock: " + loss.getMessage();
        LeaseWarnings.log(LOG, lease, "lost as " + loss.reason(), text);
      }
    }

    /** If only an extension has a minimum, {@link #end} still applies it. */
    void moveAtLeast(Duration rest) {
      if (hasMinimum) {
        lease.moveAtLeast(rest);
      }
    }

    void end(LockConfiguration configuration) {
      // ShedLock's clock decides how much of the minimum is left.
      Duration rest = restAtLeast(configuration, ClockProvider.now());
      moveAtLeast(rest);
      try {
        lease.closeAfter(rest);
      } catch (LeaseLostException e) {
        // ShedLock unlocks in a finally block, where an exception would replace the task's result.
        warn(e);
      }
    }
  }

  /** ShedLock's AbstractSimpleLock would hide the unlock that follows a failed extension. */
  private static final class HeldLock implements SimpleLock {
    private final LockConfiguration lockConfiguration;
    private final Task task;
    private final long startNanos = System.nanoTime();
    private volatile boolean valid = true;

    /** Why the extension has failed, or null. */
    private volatile LeaseLostException loss;

    HeldLock(LockConfiguration configuration, Task task) {
      lockConfiguration = configuration;
      this.task = task;
    }

    @Override
    public void unlock() {
      if (valid || loss != null) {
        task.entry.unlock();
        task.end(lockConfiguration);
      }
      checkValid();
      valid = false;
    }

    @Override
    public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
      checkValid();
      String name = lockConfiguration.getName();
      Optional<SimpleLock> extended =
          doExtend(new LockConfiguration(ClockProvider.now(), name, lockAtMostFor, lockAtLeastFor));
      valid = false;
      return extended;
    }

    private void checkValid() {
      if (!valid) {
        String reason = loss == null ? "it was unlocked or extended" : "its extension has failed";
        throw new IllegalStateException(
            "the lock " + lockConfiguration.getName() + " is not valid: " + reason, loss);
      }
    }

    /** Succeeds during an outage, while the lease lasts. */
    private Optional<SimpleLock> doExtend(LockConfiguration extended) {
      checkAtLeast(extended);
      try {
        task.lease.moveAtMost(extended.getLockAtMostFor());
        renew(extended);
        task.lease.check();
        task.moveAtLeast(restAtLeast(extended, ClockProvider.now()));
        return Optional.of(new HeldLock(extended, task));
      } catch (LeaseLostException e) {
        loss = e;
        task.entry.fail(e);
        task.warn(e);
        // The task still runs, and may never unlock. Only lockAtMostFor permits a release.
        Duration age = Duration.ofNanos(System.nanoTime() - startNanos);
        if (age.compareTo(lockConfiguration.getLockAtMostFor()) >= 0) {
          task.end(lockConfiguration);
        }
        return Optional.empty();
      } catch (FencepostException | InterruptedException e) {
        throw failure("extend", extended, e);
      }
    }

    private void renew(LockConfiguration extended) throws InterruptedException {
      try {
        task.lease.extend(extended.getLockAtMostFor());
      } catch (CallFailedException e) {
        String text =
            "cannot renew the lock %s yet; retrying in the background: %s"
                .formatted(extended.getName(), e.getMessage());
        LeaseWarnings.log(LOG, task.lease, "renewal is late", text);
      }
    }
  }
}

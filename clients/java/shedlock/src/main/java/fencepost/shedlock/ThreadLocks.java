package fencepost.shedlock;

import fencepost.client.Lease;
import fencepost.client.LeaseLostException;
import fencepost.guard.Sequencer;
import java.lang.System.Logger.Level;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockAssert;

/**
 * The locks that each thread has taken, so that a task can find its token.
 *
 * <p>A lost lock stays for as long as its task may run. Otherwise the task would get the token of
 * an outer lock, and no guard would refuse its late write.
 */
final class ThreadLocks {
  private static final System.Logger LOG = System.getLogger("fencepost.shedlock");

  /** Innermost first. Another thread may extend or unlock them. */
  private static final ThreadLocal<Deque<Entry>> LOCKS =
      ThreadLocal.withInitial(ConcurrentLinkedDeque::new);

  private ThreadLocks() {}

  /** Records the innermost lock of this thread. */
  static Entry add(String name, Lease lease) {
    Deque<Entry> locks = LOCKS.get();
    // A caller of SimpleLock need not unlock a lost lock. If it is the outermost, it hides nothing.
    Entry outermost = locks.peekLast();
    while (outermost != null && outermost.isLost() && !runsTask()) {
      locks.remove(outermost);
      outermost = locks.peekLast();
    }
    var entry = new Entry(name, lease, locks);
    locks.push(entry);
    return entry;
  }

  static Sequencer innermost() {
    int depth = depth();
    Deque<Entry> locks = LOCKS.get();
    // The task that took such a lock has returned without an unlock.
    locks.removeIf(entry -> entry.depth > depth && entry.isLost());
    Entry innermost = locks.peek();
    if (innermost == null) {
      throw new IllegalStateException(
          "this thread holds no lock: read the token on the thread of the locked task");
    }
    if (depth > innermost.depth) {
      locks.stream().skip(1).filter(outer -> outer.depth > 0).forEach(ThreadLocks::checkReentry);
    }
    return innermost.sequencer();
  }

  static Sequencer named(String name) {
    for (Entry entry : LOCKS.get()) {
      if (entry.name.equals(name)) {
        return entry.sequencer();
      }
    }
    throw new IllegalStateException(
        "this thread does not hold the lock "
            + name
            + ": read the token on the thread of the locked task");
  }

  /** ShedLock enters a held lock again without calling the provider, so this may be the task's. */
  private static void checkReentry(Entry outer) {
    String problem =
        "a task has entered one of several held locks again, possibly "
            + outer.name
            + "; pass the name of its lock to FencepostLockProvider.current";
    try {
      outer.lease.check();
    } catch (LeaseLostException e) {
      throw new IllegalStateException("the lock " + outer.name + " is lost, and " + problem, e);
    }
    if (!outer.warned) {
      outer.warned = true;
      LOG.log(Level.WARNING, problem);
    }
  }

  private static boolean runsTask() {
    try {
      LockAssert.assertLocked();
      return true;
    } catch (IllegalStateException e) {
      return false;
    }
  }

  /** Counts the nested tasks of this thread. Each has one run of the executor's frames. */
  private static int depth() {
    String executor = DefaultLockingTaskExecutor.class.getName();
    List<Boolean> inExecutor =
        StackWalker.getInstance()
            .walk(frames -> frames.map(frame -> frame.getClassName().equals(executor)).toList());
    int depth = 0;
    for (int i = 1; i < inExecutor.size(); i++) {
      depth += inExecutor.get(i) && !inExecutor.get(i - 1) ? 1 : 0;
    }
    return depth;
  }

  /** One lock, with all its extensions. */
  static final class Entry {
    private final String name;
    private final Lease lease;
    private final Deque<Entry> locks;
    private final Thread owner = Thread.currentThread();
    private final int depth = depth();
    private volatile LeaseLostException loss;
    private boolean warned;

    private Entry(String name, Lease lease, Deque<Entry> locks) {
      this.name = name;
      this.lease = lease;
      this.locks = locks;
    }

    /** Refuses the token from now on. */
    void fail(LeaseLostException cause) {
      loss = cause;
    }

    /** Call this before the lease is closed. */
    void unlock() {
      try {
        if (Thread.currentThread() != owner) {
          lease.check();
        }
        locks.remove(this);
      } catch (LeaseLostException e) {
        // A watchdog may clean up after a loss while the task still runs.
        fail(e);
      }
    }

    private boolean isLost() {
      try {
        lease.check();
        return false;
      } catch (LeaseLostException e) {
        return true;
      }
    }

    private Sequencer sequencer() {
      if (loss != null) {
        throw new IllegalStateException("the task must stop: " + loss.getMessage(), loss);
      }
      return lease.sequencer();
    }
  }
}

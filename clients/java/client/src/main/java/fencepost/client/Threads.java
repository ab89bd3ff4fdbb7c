package fencepost.client;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.concurrent.Semaphore;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.function.BooleanSupplier;

/**
 * The background threads of a client. They do not keep the JVM alive.
 *
 * <p>The pools have no queue, so a task that blocks delays no other. They keep a few threads in
 * reserve for a time when the process cannot start any. If a task still finds none, its owner tries
 * again at the next tick of the {@link Renewer}.
 */
final class Threads {
  /** Callers may be virtual threads, of which a process can have far more than of these. */
  private static final int WAITERS_MAX = 256;

  private static final long POLL_MS = 10;

  private final ThreadFactory factory;
  private final Semaphore waiters = new Semaphore(WAITERS_MAX);
  private final ThreadPoolExecutor workers;
  private final ThreadPoolExecutor callbacks;

  interface Interruptible {
    void run() throws InterruptedException;
  }

  Threads(ThreadFactory factory) {
    this.factory = factory;
    workers = pool(factory, "fencepost-worker", 2);
    callbacks = pool(factory, "fencepost-callback", 1);
  }

  private static ThreadPoolExecutor pool(ThreadFactory factory, String name, int reserve) {
    return new ThreadPoolExecutor(
        reserve,
        Integer.MAX_VALUE,
        15,
        SECONDS,
        new SynchronousQueue<>(),
        task -> daemon(name, factory.newThread(task)));
  }

  void startReserve() {
    workers.prestartAllCoreThreads();
    callbacks.prestartAllCoreThreads();
  }

  /** Starts a task of the client. Returns false if there is no thread or no memory for it. */
  boolean tryWork(Runnable task) {
    return tryRun(workers, task);
  }

  /** Like {@link #tryWork}, for code of the application, which includes log handlers. */
  boolean tryCallback(Runnable task) {
    return tryRun(callbacks, task);
  }

  /**
   * Starts a thread for a long wait, which must not use up the reserve of a pool. Returns null if
   * there is none.
   */
  Thread tryStartWaiter(Runnable task) {
    if (!waiters.tryAcquire()) {
      return null;
    }
    try {
      Runnable counted =
          () -> {
            try {
              task.run();
            } finally {
              waiters.release();
            }
          };
      Thread thread = daemon("fencepost-waiter", factory.newThread(counted));
      thread.start();
      return thread;
    } catch (RuntimeException | Error e) {
      waiters.release();
      return null;
    }
  }

  private static boolean tryRun(ThreadPoolExecutor pool, Runnable task) {
    try {
      pool.execute(() -> keepThread(task));
      return true;
    } catch (RuntimeException | Error e) {
      return false;
    }
  }

  private static void keepThread(Runnable task) {
    try {
      task.run();
    } catch (RuntimeException | Error e) {
      Thread thread = Thread.currentThread();
      thread.getUncaughtExceptionHandler().uncaughtException(thread, e);
    }
  }

  /** Ends the threads when they are idle. Late tasks still run. */
  void close() {
    for (var pool : new ThreadPoolExecutor[] {workers, callbacks}) {
      pool.setKeepAliveTime(1, SECONDS);
      pool.allowCoreThreadTimeOut(true);
    }
  }

  static Thread daemon(String name, Runnable task) {
    return daemon(name, new Thread(task));
  }

  private static Thread daemon(String name, Thread thread) {
    thread.setName(name);
    thread.setDaemon(true);
    return thread;
  }

  /** Polls until the condition is true, also on an interrupted thread. */
  static void await(BooleanSupplier condition) {
    uninterruptibly(() -> {
      while (!condition.getAsBoolean()) {
        Thread.sleep(POLL_MS);
      }
    });
  }

  /** Repeats a task until it ends without an interrupt, and then restores the interrupt status. */
  static void uninterruptibly(Interruptible task) {
    boolean interrupted = Thread.interrupted();
    try {
      while (true) {
        try {
          task.run();
          return;
        } catch (InterruptedException e) {
          interrupted = true;
        }
      }
    } finally {
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }
}

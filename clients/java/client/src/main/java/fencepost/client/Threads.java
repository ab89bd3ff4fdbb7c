package fencepost.client;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.concurrent.Executor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;

/** The background threads of all clients. They do not keep the JVM alive. */
final class Threads {
  /** Runs renewals and callbacks. It has no queue, so that a task that blocks delays no other. */
  static final Executor POOL =
      new ThreadPoolExecutor(
          0,
          Integer.MAX_VALUE,
          15,
          SECONDS,
          new SynchronousQueue<>(),
          task -> daemon("fencepost-worker", task));

  interface Interruptible {
    void run() throws InterruptedException;
  }

  private Threads() {}

  static Thread daemon(String name, Runnable task) {
    var thread = new Thread(task, name);
    thread.setDaemon(true);
    return thread;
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

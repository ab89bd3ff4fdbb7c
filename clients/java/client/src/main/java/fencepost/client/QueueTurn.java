package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.List;
import java.util.concurrent.CountDownLatch;

/** A request for the queue lock of a semaphore, which runs beside the {@link SlotSearch}. */
final class QueueTurn {
  private final Hold hold;
  private final Acquisition acquisition;
  private final CountDownLatch ended = new CountDownLatch(1);
  private volatile Lease lease;
  private volatile Throwable failure;

  /** Null if the request runs in the caller's thread. */
  private Thread thread;

  QueueTurn(Hold hold, String resource, HoldOptions options) {
    this.hold = hold;
    acquisition = new Acquisition(hold, resource, options);
  }

  /** If there is no thread for the request, this waits for its end. The caller then passes none. */
  void start() {
    thread = hold.calls.threads.tryStartWaiter(this::run);
    if (thread == null) {
      run();
    }
  }

  private void run() {
    try {
      lease = acquisition.run();
    } catch (NotAcquiredException e) {
      // The wait is over.
    } catch (InterruptedException | RuntimeException | Error e) {
      failure = e;
    } finally {
      ended.countDown();
    }
  }

  /** Returns whether the request has ended within this time. */
  boolean awaitEnd(long ms) throws InterruptedException {
    return ended.getCount() == 0 || ended.await(ms, MILLISECONDS);
  }

  /** Whether the caller has got the queue lock. */
  boolean hasCome() {
    return lease != null;
  }

  /** Throws the failure of the request, if it had one. */
  void throwFailure() throws InterruptedException {
    if (failure instanceof InterruptedException interrupt) {
      throw interrupt;
    } else if (failure instanceof RuntimeException error) {
      throw error;
    } else if (failure instanceof Error error) {
      throw error;
    }
  }

  /** Ends the request. Afterwards, the hold has its lease or its withdrawal, if there is one. */
  void stop() {
    if (thread != null) {
      thread.interrupt();
      Threads.uninterruptibly(ended::await);
    }
  }

  /** Leaves the queue in the background, after {@link #stop}. Returns the jobs that do so. */
  List<CleanupJob> release() {
    if (lease != null) {
      hold.release(lease);
    }
    return hold.startCleanup();
  }
}

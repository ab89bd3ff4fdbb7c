package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.Optional;
import java.util.concurrent.CountDownLatch;

/** An {@link Acquisition} that runs beside its caller, which must {@link #stop} it in any case. */
final class BackgroundAcquisition {
  private final Acquisition acquisition;
  private final CountDownLatch ended = new CountDownLatch(1);
  private volatile Lease lease;
  private volatile Throwable failure;

  /** Null if the request runs in the caller's thread. */
  private Thread thread;

  BackgroundAcquisition(Acquisition acquisition) {
    this.acquisition = acquisition;
  }

  /** Returns false if there is no thread for the request. */
  boolean tryStart(Threads threads) {
    thread = threads.tryStartWaiter(this::run);
    return thread != null;
  }

  /** Makes the request on the current thread. */
  void run() {
    try {
      lease = acquisition.run();
    } catch (NotAcquiredException e) {
      // Another holder has the lock.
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

  /** Returns the lease, once the request has got it. */
  Optional<Lease> lease() {
    return Optional.ofNullable(lease);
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
}

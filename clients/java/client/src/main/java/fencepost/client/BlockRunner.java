package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import java.util.List;
import java.util.function.Consumer;

/** Runs the caller's block under one kind of lease, and tells that lease how the block ended. */
final class BlockRunner<L> {
  static final BlockRunner<Lease> LEASE =
      new BlockRunner<>(Lease::markFailed, Lease::close, it -> Lease.endMinimum(List.of(it)));
  static final BlockRunner<LeaseGroup> GROUP =
      new BlockRunner<>(LeaseGroup::markFailed, LeaseGroup::close, LeaseGroup::endMinimum);
  static final BlockRunner<ExclusiveLease> EXCLUSIVE =
      new BlockRunner<>(
          ExclusiveLease::markFailed, ExclusiveLease::close, ExclusiveLease::endMinimum);

  /** A method of the client that returns a lease, or refuses with an {@code X}. */
  interface Opener<L, X extends Exception> {
    L open(HoldOptions options) throws X, InterruptedException;
  }

  private final Consumer<L> markFailed;
  private final Consumer<L> close;
  private final Consumer<L> endMinimum;

  private BlockRunner(Consumer<L> markFailed, Consumer<L> close, Consumer<L> endMinimum) {
    this.markFailed = markFailed;
    this.close = close;
    this.endMinimum = endMinimum;
  }

  static <L, E extends Exception> LockedCall<L, Void, E> withoutResult(LockedBlock<L, E> block) {
    required("block", block);
    return lease -> {
      block.run(lease);
      return null;
    };
  }

  <T, X extends Exception, E extends Exception> T call(
      HoldOptions options, Opener<L, X> opener, LockedCall<L, T, E> block)
      throws X, E, InterruptedException {
    required("block", block);
    L lease = opener.open(required("options", options).forBlock());
    T result;
    try {
      result = block.call(lease);
      // Code that cannot throw InterruptedException stops early, and restores the status.
      if (Thread.interrupted()) {
        throw new InterruptedException("the work was interrupted, and may be incomplete");
      }
    } catch (Throwable failure) {
      closeAfterFailure(lease, failure);
      if (failure instanceof NotAcquiredException || failure instanceof TicketRefusedException) {
        throw new NestedHoldException(failure);
      }
      throw failure;
    }
    close.accept(lease);
    return result;
  }

  private void closeAfterFailure(L lease, Throwable failure) {
    // Only the interrupt status tells the lease that its caller will not wait through an outage.
    boolean setsStatus =
        failure instanceof InterruptedException && !Thread.currentThread().isInterrupted();
    if (setsStatus) {
      Thread.currentThread().interrupt();
    }
    try {
      markFailed.accept(lease);
      close.accept(lease);
      endMinimum.accept(lease);
    } catch (RuntimeException e) {
      failure.addSuppressed(e);
    } finally {
      if (setsStatus) {
        Thread.interrupted();
      }
    }
  }
}

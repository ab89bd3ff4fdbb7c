package fencepost.client;

/**
 * Code that runs while a lock is held. {@link FencepostClient#hold(String, HoldOptions,
 * LockedBlock)} says how its end is treated.
 *
 * @param <L> the kind of lease
 * @param <E> the checked exception of the code, which the compiler infers
 */
@FunctionalInterface
public interface LockedBlock<L, E extends Exception> {
  /** Does the work. The client closes the lease afterwards. */
  void run(L lease) throws E;
}

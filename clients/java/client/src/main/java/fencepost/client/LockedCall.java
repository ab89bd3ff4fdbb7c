package fencepost.client;

/** A {@link LockedBlock} with a result. */
@FunctionalInterface
public interface LockedCall<L, T, E extends Exception> {
  /** Does the work. The client closes the lease afterwards. */
  T call(L lease) throws E;
}

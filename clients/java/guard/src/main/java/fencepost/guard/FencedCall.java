package fencepost.guard;

/** A {@link FencedBlock} with a result. */
@FunctionalInterface
public interface FencedCall<T, E extends Exception> {
  /** Runs after the marks have been raised. */
  T call() throws E;
}

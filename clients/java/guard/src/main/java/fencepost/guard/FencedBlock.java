package fencepost.guard;

/** Code that runs in a fenced transaction. Its exceptions reach the caller unchanged. */
@FunctionalInterface
public interface FencedBlock<E extends Exception> {
  /** Runs after the marks have been raised. */
  void run() throws E;
}

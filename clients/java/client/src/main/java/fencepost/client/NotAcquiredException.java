package fencepost.client;

/** Another holder had the lock until the wait ended. */
public final class NotAcquiredException extends Exception {
  private static final long serialVersionUID = 1;

  NotAcquiredException(String resource, String holder) {
    super(resource + " is held by " + (holder.isEmpty() ? "another holder" : holder));
  }
}

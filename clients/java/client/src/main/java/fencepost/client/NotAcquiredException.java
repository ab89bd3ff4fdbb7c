package fencepost.client;

/** Another holder had the lock until the wait ended. */
public final class NotAcquiredException extends Exception {
  private static final long serialVersionUID = 1;

  NotAcquiredException(String resource, String holder) {
    super(resource + " is held by " + (holder.isEmpty() ? "another holder" : holder));
  }

  NotAcquiredException(String message) {
    super(message);
  }

  /** A lease was lost before the caller could get it. */
  NotAcquiredException(LeaseLostException loss) {
    super(loss.getMessage() + "; this happened before the hold was complete", loss);
  }
}

package fencepost.client;

/** The lease has ended, and another holder may have the lock. This is final. */
public final class LeaseLostException extends FencepostException {
  private static final long serialVersionUID = 1;
  final String resource;

  LeaseLostException(String resource, String reason) {
    super("the lock on " + resource + " is lost: " + reason, true);
    this.resource = resource;
  }
}

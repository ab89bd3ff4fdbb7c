package fencepost.client;

/** The lease has ended, and another holder may have the lock. This is final. */
public final class LeaseLostException extends FencepostException {
  private static final long serialVersionUID = 1;
  static final String CLIENT_CLOSED = "the client was closed";
  static final String SHUTDOWN_OVER = "the timeout of the shutdown has passed";
  final String resource;
  private final boolean isClientClosed;

  /** Whether the renewals were failing in an outage. Only {@link Lease#check} knows this. */
  final transient boolean isOutage;

  LeaseLostException(String resource, String reason) {
    this(resource, reason, false);
  }

  LeaseLostException(String resource, String reason, boolean isOutage) {
    super("the lock on " + resource + " is lost: " + reason, true);
    this.resource = resource;
    this.isOutage = isOutage;
    isClientClosed = CLIENT_CLOSED.equals(reason) || SHUTDOWN_OVER.equals(reason);
  }

  @Override
  public boolean isTemporary() {
    return !isClientClosed;
  }
}

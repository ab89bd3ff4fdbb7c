package fencepost.client;

/** The lease has ended, and another holder may have the lock. This is final. */
public final class LeaseLostException extends FencepostException {
  private static final long serialVersionUID = 1;
  final String resource;

  /** Whether the renewals were failing in an outage. Only {@link Lease#check} knows this. */
  final transient boolean isOutage;

  LeaseLostException(String resource, String reason) {
    this(resource, reason, false);
  }

  LeaseLostException(String resource, String reason, boolean isOutage) {
    super("the lock on " + resource + " is lost: " + reason, true);
    this.resource = resource;
    this.isOutage = isOutage;
  }

  @Override
  public boolean isTemporary() {
    return true;
  }
}

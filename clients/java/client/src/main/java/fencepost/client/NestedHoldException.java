package fencepost.client;

/**
 * A {@link LockedBlock} had its lock, but failed because another hold inside it was refused. The
 * cause is that hold's {@link NotAcquiredException} or {@link TicketRefusedException}. Unwrapped,
 * it would tell the caller that the block has not begun, and that another holder does the work.
 */
public final class NestedHoldException extends FencepostException {
  private static final long serialVersionUID = 1;

  NestedHoldException(Throwable refusal) {
    super("the work has failed in a nested hold: " + refusal.getMessage(), refusal, true);
  }

  @Override
  public boolean isTemporary() {
    return getCause() instanceof NotAcquiredException;
  }
}

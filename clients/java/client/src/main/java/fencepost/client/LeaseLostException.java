package fencepost.client;

import com.fasterxml.jackson.annotation.JsonProperty;
import java.util.Locale;

/** The lease has ended, and another holder may have the lock. This is final. */
public final class LeaseLostException extends FencepostException {
  private static final long serialVersionUID = 1;

  /** Why the lease has ended. Later versions may add reasons. */
  public enum Reason {
    /** Its deadline has passed without an acknowledged renewal. */
    NOT_RENEWED,
    /** The cluster has reported that it expired. */
    EXPIRED,
    /** An operator has revoked it. */
    REVOKED,
    /** Another process has taken the lock over under its holder name, as a resume does. */
    SUPERSEDED,
    /** The cluster does not know its grant, or was created again. */
    UNKNOWN,
    /** This process has closed or detached it, or another one has released its lock. */
    RELEASED,
    /** It has reached its {@linkplain HoldOptions#withAtMost maximum}. */
    MAXIMUM_HOLD,
    /** Its client was closed. */
    CLOSED,
    /** Its client cannot continue. Only clients in other languages report this so far. */
    FAILED;

    /** Returns the name that clients in all languages use, such as {@code not_renewed}. */
    @Override
    public String toString() {
      return name().toLowerCase(Locale.ROOT);
    }
  }

  final String resource;

  /** Null if a version without reasons has serialized the exception. */
  @JsonProperty private final Reason reason;

  /** Such versions have this field instead. */
  private final boolean isClientClosed;

  /** Whether the renewals were failing in an outage. Only {@link Lease#check} knows this. */
  final transient boolean isOutage;

  LeaseLostException(String resource, Loss loss) {
    this(resource, loss, false);
  }

  LeaseLostException(String resource, Loss loss, boolean isOutage) {
    super("the lock on " + resource + " is lost: " + loss.description(), true);
    this.resource = resource;
    this.isOutage = isOutage;
    reason = loss.reason();
    isClientClosed = reason == Reason.CLOSED;
  }

  /** Returns why the lease has ended. */
  public Reason reason() {
    return reason == null ? Reason.UNKNOWN : reason;
  }

  @Override
  public boolean isTemporary() {
    return !isClientClosed;
  }
}

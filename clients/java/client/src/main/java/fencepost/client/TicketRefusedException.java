package fencepost.client;

import com.fasterxml.jackson.annotation.JsonProperty;
import fencepost.v1.IssuerOuterClass.EndedHow;
import java.util.Locale;

/**
 * A ticket cannot be resumed or renewed, now or later. This does not mean that its work is done:
 * the process that resumed it may have crashed.
 */
public final class TicketRefusedException extends Exception {
  private static final long serialVersionUID = 1;

  /** Why the ticket is no longer valid. */
  public enum Reason {
    /** Another call has resumed it. */
    USED("it was used"),
    /** Its lock was released. */
    RELEASED("it was released"),
    /** Its time has passed. */
    EXPIRED("it has expired"),
    /** An operator has revoked its lock. */
    REVOKED("it was revoked"),
    /** The cluster has never made its grant, or has forgotten how it ended. */
    UNKNOWN("it is unknown to the cluster");

    private final String description;

    Reason(String description) {
      this.description = description;
    }

    /** Returns the name that clients in all languages use, such as {@code used}. */
    @Override
    public String toString() {
      return name().toLowerCase(Locale.ROOT);
    }
  }

  @JsonProperty private final String resource;
  @JsonProperty private final Reason reason;

  private TicketRefusedException(String resource, Reason reason) {
    super(
        "the ticket for %s is refused: %s; this does not mean that the work is done"
            .formatted(resource, reason.description));
    this.resource = resource;
    this.reason = reason;
  }

  static TicketRefusedException of(String resource, EndedHow how) {
    return new TicketRefusedException(
        resource,
        switch (how) {
          case ENDED_HOW_SUPERSEDED -> Reason.USED;
          case ENDED_HOW_RELEASED -> Reason.RELEASED;
          case ENDED_HOW_EXPIRED -> Reason.EXPIRED;
          case ENDED_HOW_REVOKED -> Reason.REVOKED;
          default -> Reason.UNKNOWN;
        });
  }

  /** Returns the resource of the ticket. */
  public String resource() {
    return resource;
  }

  /** Returns why the ticket is no longer valid. */
  public Reason reason() {
    return reason;
  }

  /** Returns false, because a refused ticket never becomes valid again. */
  public boolean isTemporary() {
    return false;
  }
}

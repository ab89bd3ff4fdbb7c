package fencepost.client;

import com.fasterxml.jackson.annotation.JsonProperty;

/** A lease was lost, a call or a nested hold failed, or the client is closed. */
public abstract class FencepostException extends RuntimeException {
  private static final long serialVersionUID = 1;

  @JsonProperty private boolean canHaveHadEffect;

  FencepostException(String message, boolean canHaveHadEffect) {
    this(message, null, canHaveHadEffect);
  }

  FencepostException(String message, Throwable cause, boolean canHaveHadEffect) {
    super(message, cause);
    this.canHaveHadEffect = canHaveHadEffect;
  }

  /**
   * Returns false if the call has certainly changed nothing in the cluster. If a failed hold can
   * have been granted, the client releases its lock in the background.
   */
  public boolean canHaveHadEffect() {
    return canHaveHadEffect;
  }

  /**
   * Returns whether the same job can succeed if it runs again later: after an outage, a timeout,
   * overload, a full quota or a lost lease. It does not say how much of the work was done.
   */
  public boolean isTemporary() {
    return false;
  }

  void setEffect(boolean possible) {
    canHaveHadEffect = possible;
  }
}

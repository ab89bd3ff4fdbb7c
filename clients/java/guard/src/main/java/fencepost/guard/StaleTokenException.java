package fencepost.guard;

import com.fasterxml.jackson.annotation.JsonProperty;

/** A newer holder has written, so this write was refused. Stop: a retry cannot succeed. */
public final class StaleTokenException extends RuntimeException {
  private static final long serialVersionUID = 1;
  @JsonProperty private final long presented;
  @JsonProperty private final long required;

  /** Creates the exception. Throw it from your own guard to make {@link FencingFilter} send 409. */
  public StaleTokenException(long presented, long required) {
    super("stale fencing token: presented " + presented + ", required at least " + required);
    this.presented = presented;
    this.required = required;
  }

  /** Returns the refused token. */
  public long presented() {
    return presented;
  }

  /** Returns the lowest token that would have been admitted. Never use it as your own. */
  public long required() {
    return required;
  }

  /** Returns false, because the token stays stale. */
  public boolean isTemporary() {
    return false;
  }
}

package fencepost.guard;

import com.fasterxml.jackson.annotation.JsonProperty;
import java.util.Optional;

/** A newer holder has written, so this write was refused. Stop: a retry cannot succeed. */
public final class StaleTokenException extends RuntimeException {
  private static final long serialVersionUID = 1;
  @JsonProperty private final long presented;
  @JsonProperty private final long required;
  private final String resource;

  /** Creates the exception. Throw it from your own guard to make {@link FencingFilter} send 409. */
  public StaleTokenException(long presented, long required) {
    this(presented, required, RefusedResource.UNKNOWN);
  }

  StaleTokenException(long presented, long required, RefusedResource refused) {
    super(
        "stale fencing token: presented %s, required at least %s%s"
            .formatted(presented, required, refused.suffix()));
    this.resource = refused.name();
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

  /** Returns the resource of the refused token, if a table of marks has refused it. */
  public Optional<String> resource() {
    return Optional.ofNullable(resource);
  }

  /** Returns false, because the token stays stale. */
  public boolean isTemporary() {
    return false;
  }
}

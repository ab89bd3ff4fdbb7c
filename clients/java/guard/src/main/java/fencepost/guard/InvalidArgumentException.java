package fencepost.guard;

import com.fasterxml.jackson.annotation.JsonProperty;

/** An argument, a setting or a header is invalid. Nothing was sent or written. */
public final class InvalidArgumentException extends IllegalArgumentException {
  private static final long serialVersionUID = 1;
  @JsonProperty private final String field;

  /** Creates the exception. The problem continues a sentence that begins with the field. */
  public InvalidArgumentException(String field, String problem) {
    super(field + " " + problem);
    this.field = field;
  }

  /** Returns the value of a field, and throws if it is null. */
  public static <T> T required(String field, T value) {
    if (value == null) {
      throw new InvalidArgumentException(field, "must not be null");
    }
    return value;
  }

  /** Returns the name of what is invalid, such as {@code resource} or {@code ttl}. */
  public String field() {
    return field;
  }

  /** Returns false, because the same call would fail again. */
  public boolean isTemporary() {
    return false;
  }
}

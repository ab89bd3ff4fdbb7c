package fencepost.client;

/** A lease was lost, a call failed, or the client is closed. */
public abstract class FencepostException extends RuntimeException {
  private static final long serialVersionUID = 1;

  FencepostException(String message, Throwable cause) {
    super(message, cause);
  }
}

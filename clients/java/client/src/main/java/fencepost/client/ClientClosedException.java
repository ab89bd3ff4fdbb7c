package fencepost.client;

/** The client was closed before or during the call. */
public final class ClientClosedException extends FencepostException {
  private static final long serialVersionUID = 1;

  ClientClosedException() {
    super("the client is closed", false);
  }
}

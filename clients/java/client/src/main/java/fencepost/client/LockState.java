package fencepost.client;

import fencepost.v1.IssuerOuterClass.InspectResponse;
import java.util.Optional;

/** The state of a resource at one moment. It may have changed since. */
public final class LockState {
  private final InspectResponse response;

  LockState(InspectResponse response) {
    this.response = response;
  }

  /** Returns the holder, which is empty if the resource is free. */
  public Optional<String> holder() {
    return response.hasGrant() ? Optional.of(response.getGrant().getHolder()) : Optional.empty();
  }

  /** Returns the holder's token, which is empty if the resource is free. Never write with it. */
  public Optional<Long> token() {
    return holder().map(holder -> response.getGrant().getToken().getValue());
  }

  /** Returns the length of the queue. */
  public int waiters() {
    return response.getQueue();
  }

  @Override
  public String toString() {
    return holder()
            .map(holder -> "held by " + holder + " with token " + token().orElseThrow())
            .orElse("free")
        + ", "
        + waiters()
        + " waiting";
  }
}

package fencepost.client;

import com.fasterxml.jackson.annotation.JsonProperty;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import java.util.Optional;

/** The state of a resource at one moment. It may have changed since. */
public final class LockState {
  // Plain fields, which serializers can read. JSON numbers are too short for a token.
  @JsonProperty private final String holder;
  @JsonProperty private final String token;
  @JsonProperty private final int waiters;

  LockState(InspectResponse response) {
    boolean held = response.hasGrant();
    holder = held ? response.getGrant().getHolder() : null;
    token = held ? Long.toString(response.getGrant().getToken().getValue()) : null;
    waiters = response.getQueue();
  }

  /** Returns the holder, which is empty if the resource is free. */
  public Optional<String> holder() {
    return Optional.ofNullable(holder);
  }

  /** Returns the holder's token, which is empty if the resource is free. Never write with it. */
  public Optional<Long> token() {
    return Optional.ofNullable(token).map(Long::valueOf);
  }

  /** Returns the length of the queue. */
  public int waiters() {
    return waiters;
  }

  @Override
  public String toString() {
    String state = holder == null ? "free" : "held by " + holder + " with token " + token;
    return state + ", " + waiters + " waiting";
  }
}

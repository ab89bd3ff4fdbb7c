package fencepost.client;

import fencepost.v1.IssuerOuterClass.Cursor;
import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.WatchEvent;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import io.grpc.Status;
import java.util.Optional;

/**
 * Follows the holder of a resource. Use it from one thread at a time. It has a call open only
 * during {@link #next}, so there is nothing to close.
 */
public final class Holders {
  /** The pause after a node has refused a watch. */
  private static final long PAUSE_MS = 250;

  private final Calls calls;
  private final String resource;
  private boolean started;
  private Optional<CurrentHolder> last = Optional.empty();

  Holders(Calls calls, String resource) {
    this.calls = calls;
    this.resource = resource;
  }

  /**
   * Returns the current holder, which is empty if the resource is free. Each later call waits for a
   * change, without a time limit and through outages. It never goes back in time, but misses a
   * holder that comes and goes between two calls.
   */
  public Optional<CurrentHolder> next() throws InterruptedException {
    while (true) {
      Deadline deadline = Deadline.after(started ? Limits.FOREVER_MS : calls.timeoutMs);
      InspectResponse state = calls.inspect(resource, deadline);
      Grant grant = state.getGrant();
      Optional<CurrentHolder> current =
          state.hasGrant()
              ? Optional.of(new CurrentHolder(grant.getHolder(), grant.getToken().getValue()))
              : Optional.empty();
      try {
        last = started && current.equals(last) ? awaitChange(state.getHeader()) : current;
        started = true;
        return last;
      } catch (CallFailedException e) {
        // The node has lost the history since the Inspect, or has too many watches.
        if (e.code() != Status.Code.OUT_OF_RANGE && e.code() != Status.Code.RESOURCE_EXHAUSTED) {
          throw e;
        }
        calls.pause(PAUSE_MS);
      }
    }
  }

  private Optional<CurrentHolder> awaitChange(ResponseHeader since) throws InterruptedException {
    var cursor =
        Cursor.newBuilder().setClusterId(since.getClusterId()).setIndex(since.getAppliedIndex());
    var request = WatchRequest.newBuilder().setResource(resource).setAfter(cursor);
    var call = new Call<>(Rpc.WATCH, request::build, Deadline.after(Limits.FOREVER_MS));
    Optional<CurrentHolder> before = last;
    call.isAwaited = message -> !apply(before, message).equals(before);
    return apply(before, calls.run(call).response());
  }

  private static Optional<CurrentHolder> apply(
      Optional<CurrentHolder> before, WatchResponse message) {
    Optional<CurrentHolder> holder = before;
    for (WatchEvent event : message.getEventsList()) {
      holder =
          switch (event.getKind()) {
            case WATCH_EVENT_KIND_GRANTED ->
                Optional.of(new CurrentHolder(event.getHolder(), event.getToken().getValue()));
            case WATCH_EVENT_KIND_RELEASED,
                WATCH_EVENT_KIND_EXPIRED,
                WATCH_EVENT_KIND_REVOKED,
                WATCH_EVENT_KIND_SUPERSEDED ->
                Optional.empty();
            default -> holder;
          };
    }
    return holder;
  }
}

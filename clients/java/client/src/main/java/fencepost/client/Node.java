package fencepost.client;

import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;

/** One address of an endpoint, and the connections to it. */
final class Node {
  static final long RECONNECT_MS = 500;

  final String endpoint;
  final String address;

  /**
   * Says whether the node is congested. Its connections share it, because a silent one is replaced
   * before a late answer can arrive on it.
   */
  final AtomicReference<ResponseHeader> lastHeader =
      new AtomicReference<>(ResponseHeader.getDefaultInstance());

  /** Until when the router ignores hints to this node. */
  volatile Deadline avoided = Deadline.after(0);

  /** The {@link System#nanoTime} at the start of the last lookup that returned the address. */
  volatile long listedNanos;

  /** Whether its last response was from another cluster than the required one. */
  volatile boolean isForeign;

  /** Whether its last response was from the client's cluster. Only a learned node needs this. */
  volatile boolean isChecked;

  private final Channels channels;

  /**
   * Replaced connections and their streams stay open until their attempts end, because the node may
   * only be slow.
   */
  private final List<Connection> replaced = new CopyOnWriteArrayList<>();

  private final ExtraConnections extras;
  private final RateLimit foreignReconnects = new RateLimit(KnownCluster.CONFLICT_MS);
  private volatile boolean hasForeignConnection;
  private volatile Connection current;
  private Deadline reconnect = Deadline.after(0);
  private boolean closed;

  Node(String endpoint, String address, Channels channels) {
    this.endpoint = endpoint;
    this.address = address;
    this.channels = channels;
    current = new Connection(channels, endpoint, address, lastHeader);
    extras =
        new ExtraConnections(
            channels.wallClock(),
            () -> new Connection(channels, endpoint, address, lastHeader, () -> current));
  }

  /**
   * Replaces a connection that has old credentials, is suspect or has failed. gRPC would back off
   * for up to two minutes, and never leave its panic mode.
   */
  private synchronized Connection connection() {
    boolean failed = current.state() == ConnectivityState.TRANSIENT_FAILURE;
    boolean mustReconnect =
        (failed || current.isSuspect() || hasForeignConnection) && reconnect.hasPassed();
    if (!closed && (mustReconnect || current.hasOldCredentials())) {
      reconnect = Deadline.after(RECONNECT_MS);
      hasForeignConnection = false;
      Connection old = current;
      var next = new Connection(channels, endpoint, address, lastHeader);
      replaced.add(old);
      extras.retire();
      current = next;
      next.connect();
    }
    return current;
  }

  /** Connects with changed credentials now, so that no renewal waits for the handshake. */
  void useNewCredentials() {
    if (current.hasOldCredentials()) {
      connection();
    }
  }

  void suspectIfSilentSince(long nanos, boolean forNewWork) {
    current.suspectIfSilentSince(nanos, forNewWork);
  }

  /** A corrected proxy or load balancer sends only new connections to the required cluster. */
  void suspectForeignConnection() {
    if (foreignReconnects.allows()) {
      hasForeignConnection = true;
    }
  }

  /** Returns whether the node has just completed a call, and so is at worst slow. */
  boolean completesCalls() {
    return current.progress.isRecent() || replaced.stream().anyMatch(it -> it.progress.isRecent());
  }

  void checkAcceptance() {
    current.congestion.checkAcceptance();
    extras.checkAcceptance();
  }

  boolean isAt(String hostAndPort) {
    return endpoint.equalsIgnoreCase(hostAndPort) || address.equals(hostAndPort);
  }

  /** Returns whether the address is known to belong to the endpoint at that time or later. */
  boolean isListedSince(long nanos) {
    return address.equals(endpoint) || listedNanos - nanos >= 0;
  }

  /** Returns whether the node is connected or has not been tried. If not, it keeps connecting. */
  boolean isUsable() {
    ConnectivityState state = connection().state();
    return state == ConnectivityState.READY || state == ConnectivityState.IDLE;
  }

  @Override
  public String toString() {
    return address.equals(endpoint) ? address : endpoint + " (" + address + ")";
  }

  void send(Attempt<?, ?> attempt, boolean mayStream) {
    Connection main = connection();
    main.send(attempt, mayStream, () -> forSingleCall(main, attempt));
  }

  private Connection forSingleCall(Connection main, Attempt<?, ?> attempt) {
    if (!attempt.waits() || main.tryReserve(attempt)) {
      return main;
    }
    // Once the node is closed, its main connection fails the call.
    return Objects.requireNonNullElse(extras.reserve(attempt), main);
  }

  CompletableFuture<StatusResponse> status(long timeoutMs) {
    return status(timeoutMs, true);
  }

  CompletableFuture<StatusResponse> status(long timeoutMs, boolean isNewWork) {
    var attempt = statusAttempt(timeoutMs);
    attempt.isNewWork = isNewWork;
    send(attempt, false);
    return attempt.response;
  }

  static Attempt<StatusRequest, StatusResponse> statusAttempt(long timeoutMs) {
    return new Attempt<>(
        Context.ROOT, Rpc.STATUS, StatusRequest.getDefaultInstance(), any -> true, timeoutMs, 0);
  }

  void tick() {
    current.tick();
    extras.tick();
    for (Connection old : replaced) {
      old.tick();
      if (old != current && old.isIdle()) {
        replaced.remove(old);
        old.close();
      }
    }
  }

  synchronized void close() {
    closed = true;
    current.close();
    extras.close();
    replaced.forEach(Connection::close);
  }
}

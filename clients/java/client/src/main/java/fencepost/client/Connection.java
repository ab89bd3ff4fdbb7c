package fencepost.client;

import fencepost.v1.IssuerOuterClass.ResponseHeader;
import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;

/**
 * A channel, its attempts in progress, and the probe that the waiting ones share. It is the main
 * connection of a node, or one of its {@link ExtraConnections}.
 *
 * <p>A <i>long call</i> is a single call that stays open: a waiting Acquire or a watch.
 */
final class Connection {
  // Both leave room for other calls at a proxy that allows 100 on a connection.
  static final int MAIN_LONG_CALLS_MAX = 32;
  static final int EXTRA_LONG_CALLS_MAX = 96;

  /** With the wait for the next tick, this makes 500 ms. */
  private static final long PROBE_PAUSE_MS = 450;

  /** With the pause before the probe, this leaves a waiter time to reconnect within 1.5 s. */
  private static final long SLOW_PROBE_MAX_MS = 900;

  /** How long a handshake may outlast its attempts. A busy machine needs seconds for the first. */
  private static final long HANDSHAKE_MS = 4_000;

  private static final long NEW_WORK_HANDSHAKE_MS = 5_000;

  private static final long BALANCER_MEMORY_MS = 60_000;

  /**
   * Only its own responses count: a NAT may have forgotten this connection, but not a newer one.
   */
  final Progress progress = new Progress();

  final Congestion congestion = new Congestion(this);

  /** See {@link Node#lastHeader}. */
  private final AtomicReference<ResponseHeader> lastHeader;

  private final Channels channels;
  private final int generation;
  private final int credentialsVersion;
  private final ManagedChannel channel;
  private final Pipelines pipelines;
  private final Set<Attempt<?, ?>> attempts = ConcurrentHashMap.newKeySet();

  /** Returns the node's present main connection. It is null if this one is, or was, that. */
  private final Supplier<Connection> main;

  private final int longCallsMax;

  /** Has a permit for each further long call. */
  private final Semaphore room;

  /** Null until the first use, because gRPC does not connect earlier. */
  private volatile Deadline handshake;

  /** The id of the node that has sent the last response, or 0. */
  private volatile long responder;

  /**
   * Until when this counts as a connection to a load balancer, because another node has answered.
   */
  private volatile Deadline balanced = Deadline.after(0);

  private volatile long receivedNanos = System.nanoTime();
  private volatile boolean hasReceived;
  private volatile boolean silent;
  private volatile boolean hasFailedProbe;
  private volatile Deadline nextProbe = Deadline.after(0);

  /** The latest probe, or null before the first. */
  private volatile Probe probe;

  private record Probe(Attempt<?, ?> attempt, long timeoutMs) {}

  Connection(
      Channels channels,
      String endpoint,
      String address,
      AtomicReference<ResponseHeader> lastHeader) {
    this(channels, endpoint, address, lastHeader, null);
  }

  Connection(
      Channels channels,
      String endpoint,
      String address,
      AtomicReference<ResponseHeader> lastHeader,
      Supplier<Connection> main) {
    this.main = main;
    longCallsMax = main == null ? MAIN_LONG_CALLS_MAX : EXTRA_LONG_CALLS_MAX;
    room = new Semaphore(longCallsMax);
    this.channels = channels;
    this.lastHeader = lastHeader;
    generation = channels.generation();
    credentialsVersion = channels.credentialsVersion();
    channel = channels.open(endpoint, address);
    pipelines = new Pipelines(channel, channels.wallClock(), this::received);
  }

  ConnectivityState state() {
    return channel.getState(false);
  }

  void connect() {
    channel.getState(true);
    beginHandshake();
  }

  private void beginHandshake() {
    if (handshake == null) {
      handshake = Deadline.after(HANDSHAKE_MS);
    }
  }

  /** Returns whether a NAT may have forgotten the connection, or an Error has damaged it. */
  boolean isSuspect() {
    return silent || generation != channels.generation();
  }

  /** Returns the connection whose completions show that the node is alive. */
  Connection main() {
    return main == null ? this : main.get();
  }

  /** A load balancer that chooses a node for each connection shows only between connections. */
  boolean isBalanced() {
    long mainResponder = main().responder;
    return !balanced.hasPassed()
        || !main().balanced.hasPassed()
        || (main != null && responder != 0 && mainResponder != 0 && responder != mainResponder);
  }

  boolean hasFailedProbe() {
    return hasFailedProbe;
  }

  boolean hasOldCredentials() {
    return credentialsVersion != channels.credentialsVersion();
  }

  void send(Attempt<?, ?> attempt, boolean mayStream) {
    send(attempt, mayStream, () -> this);
  }

  /** Sends the attempt on this connection's stream, or as a single call on the given connection. */
  void send(Attempt<?, ?> attempt, boolean mayStream, Supplier<Connection> forSingleCall) {
    if (!mayStream) {
      forSingleCall.get().start(attempt);
    } else if (!tryStream(attempt)) {
      forSingleCall.get().start(attempt);
      pipelines.openIfDue();
    }
  }

  private boolean tryStream(Attempt<?, ?> attempt) {
    add(attempt);
    if (pipelines.trySend(attempt)) {
      return true;
    }
    remove(attempt);
    return false;
  }

  private void start(Attempt<?, ?> attempt) {
    add(attempt);
    attempt.start(channel);
    beginHandshake();
  }

  private void add(Attempt<?, ?> attempt) {
    attempts.add(attempt);
    attempt.belongTo(this);
  }

  /** Counts a long call until it ends. Returns false if there is no room for it. */
  boolean tryReserve(Attempt<?, ?> attempt) {
    if (!room.tryAcquire()) {
      return false;
    }
    attempt.response.whenComplete((message, error) -> room.release());
    return true;
  }

  boolean hasRoom() {
    return room.availablePermits() > 0;
  }

  boolean hasLongCalls() {
    return room.availablePermits() < longCallsMax;
  }

  void remove(Attempt<?, ?> attempt) {
    attempts.remove(attempt);
  }

  void received() {
    receivedNanos = System.nanoTime();
    hasReceived = true;
    silent = false;
  }

  void noteHeader(ResponseHeader header) {
    lastHeader.lazySet(header);
    long nodeId = header.getNodeId();
    long last = responder;
    if (last != nodeId) {
      responder = nodeId;
      if (last != 0) {
        balanced = Deadline.after(BALANCER_MEMORY_MS);
      }
    }
  }

  void failed(Attempt<?, ?> attempt, Status.Code code) {
    if (code == Status.Code.DEADLINE_EXCEEDED) {
      suspectIfSilentSince(attempt.startNanos, attempt.isNewWork);
    } else if (code == Status.Code.INTERNAL || code == Status.Code.UNKNOWN) {
      suspectIfSilentSince(attempt.startNanos, false);
    }
  }

  void suspectIfSilentSince(long nanos, boolean forNewWork) {
    long handshakeMs = forNewWork ? NEW_WORK_HANDSHAKE_MS : HANDSHAKE_MS;
    boolean isEstablished =
        hasReceived || (handshake != null && handshake.elapsedMs() >= handshakeMs);
    if (isEstablished && receivedNanos - nanos <= 0) {
      silent = true;
    }
  }

  boolean isIdle() {
    return attempts.isEmpty();
  }

  void tick() {
    attempts.removeIf(attempt -> attempt.response.isDone());
    attempts.forEach(Attempt::enforceLimits);
    congestion.tick();
    long slowProbeMs = slowProbeMs();
    pipelines.tick(slowProbeMs);
    // The answer to a probe may be unread, and thousands of retries would add to that backlog.
    if (main == null || !channels.isBehind()) {
      endLateProbe(slowProbeMs);
    }
    if (nextProbe.hasPassed()) {
      List<Attempt<?, ?>> waiting = waiting();
      if (waiting.stream().anyMatch(it -> it.limit.elapsedMs() >= PROBE_PAUSE_MS)) {
        probe(waiting);
      }
    }
  }

  private List<Attempt<?, ?>> waiting() {
    return attempts.stream().filter(Attempt::waits).toList();
  }

  /**
   * Returns the least timeout of a probe at a congested node, and otherwise 0. A waiter has more
   * time to leave a dead leader, because its successor keeps all positions for longer.
   */
  private long slowProbeMs() {
    ResponseHeader header = lastHeader.get();
    if (!header.getCongested()) {
      return 0;
    }
    return Router.isFromLeader(header) && !isBalanced()
        ? Timeouts.URGENT_MAX_MS
        : SLOW_PROBE_MAX_MS;
  }

  /**
   * A late probe continues up to its limit while the connection completes calls. Behind a load
   * balancer, other nodes do that while the node of a waiter is frozen.
   */
  private void endLateProbe(long slowProbeMs) {
    Probe latest = probe;
    if (latest != null
        && !latest.attempt.response.isDone()
        && latest.attempt.limit.elapsedMs() >= Math.max(latest.timeoutMs, slowProbeMs)
        && (isBalanced() || !latest.attempt.sawCompletions())) {
      latest.attempt.timeOut();
    }
  }

  /** Fails the waiting attempts if the node does not answer. A frozen one keeps its connections. */
  private void probe(List<Attempt<?, ?>> waiting) {
    long timeoutMs = waiting.stream().mapToLong(it -> it.probeMs).max().orElseThrow();
    long limitMs = Math.max(timeoutMs, Timeouts.SLOW_MAX_MS);
    nextProbe = Deadline.after(limitMs + PROBE_PAUSE_MS);
    var status = Node.statusAttempt(limitMs);
    probe = new Probe(status, Math.max(timeoutMs, slowProbeMs()));
    status.response.whenComplete((response, error) -> {
      nextProbe = Deadline.after(PROBE_PAUSE_MS);
      if (error == null) {
        waiting.forEach(attempt -> attempt.onProbe.accept(response));
        return;
      }
      var failure = CallFailedException.of(null, error);
      if (failure.isRetryable() && failure.code() != Status.Code.RESOURCE_EXHAUSTED) {
        // A node that refuses the probe is alive, and ends its waits itself if it must.
        hasFailedProbe = true;
        pipelines.retire();
        // An extra connection is of no more use, even to the waiters that came after the probe.
        (main == null ? waiting : waiting()).forEach(attempt -> attempt.fail(error));
      }
    });
    send(status, false);
    pipelines.probe(timeoutMs);
  }

  void close() {
    var error = Status.UNAVAILABLE.withDescription("the connection was closed");
    attempts.forEach(attempt -> attempt.fail(error.asRuntimeException()));
    congestion.close();
    channel.shutdownNow();
  }
}

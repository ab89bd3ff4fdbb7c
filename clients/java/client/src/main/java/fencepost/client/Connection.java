package fencepost.client;

import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** A channel, its attempts in progress, and the probe that the waiting ones share. */
final class Connection {
  /** With the wait for the next tick, this makes 500 ms. */
  private static final long PROBE_PAUSE_MS = 450;

  /** How long a handshake may outlast its attempts. A busy machine needs seconds for the first. */
  private static final long HANDSHAKE_MS = 4_000;

  private final Channels channels;
  private final int generation;
  private final int credentialsVersion;
  private final ManagedChannel channel;
  private final Pipelines pipelines;
  private final Set<Attempt<?, ?>> attempts = ConcurrentHashMap.newKeySet();

  /** Null until the first use, because gRPC does not connect earlier. */
  private volatile Deadline handshake;

  private volatile long receivedNanos = System.nanoTime();
  private volatile boolean hasReceived;
  private volatile boolean silent;
  private volatile Deadline nextProbe = Deadline.after(0);

  Connection(Channels channels, String endpoint, String address) {
    this.channels = channels;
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

  boolean hasOldCredentials() {
    return credentialsVersion != channels.credentialsVersion();
  }

  void send(Attempt<?, ?> attempt, boolean mayStream) {
    attempts.add(attempt);
    attempt.belongTo(this);
    if (!mayStream) {
      attempt.start(channel);
    } else if (!pipelines.trySend(attempt)) {
      attempt.start(channel);
      pipelines.openIfDue();
    }
    beginHandshake();
  }

  void remove(Attempt<?, ?> attempt) {
    attempts.remove(attempt);
  }

  void received() {
    receivedNanos = System.nanoTime();
    hasReceived = true;
    silent = false;
  }

  void failed(Attempt<?, ?> attempt, Status.Code code) {
    boolean unexplained =
        code == Status.Code.DEADLINE_EXCEEDED
            || code == Status.Code.INTERNAL
            || code == Status.Code.UNKNOWN;
    if (unexplained) {
      suspectIfSilentSince(attempt.startNanos);
    }
  }

  void suspectIfSilentSince(long nanos) {
    if (receivedNanos - nanos <= 0
        && (hasReceived || (handshake != null && handshake.hasPassed()))) {
      silent = true;
    }
  }

  boolean isIdle() {
    return attempts.isEmpty();
  }

  void tick() {
    attempts.removeIf(attempt -> attempt.response.isDone());
    attempts.forEach(Attempt::enforceLimits);
    pipelines.tick();
    if (nextProbe.hasPassed()) {
      List<Attempt<?, ?>> waiting = attempts.stream().filter(it -> it.probeMs > 0).toList();
      if (waiting.stream().anyMatch(it -> it.limit.elapsedMs() >= PROBE_PAUSE_MS)) {
        probe(waiting);
      }
    }
  }

  /** Fails the waiting attempts if the node does not answer. A frozen one keeps its connections. */
  private void probe(List<Attempt<?, ?>> waiting) {
    long timeoutMs = waiting.stream().mapToLong(it -> it.probeMs).max().orElseThrow();
    nextProbe = Deadline.after(timeoutMs + PROBE_PAUSE_MS);
    var probe = Node.statusAttempt(timeoutMs);
    probe.response.whenComplete(
        (response, error) -> {
          nextProbe = Deadline.after(PROBE_PAUSE_MS);
          if (error == null) {
            waiting.forEach(attempt -> attempt.onProbe.accept(response));
          }
          // A node that refuses the probe is alive, and ends its waits itself if it must.
          if (error != null
              && CallFailedException.of(null, error).isRetryable()
              && Status.fromThrowable(error).getCode() != Status.Code.RESOURCE_EXHAUSTED) {
            pipelines.retire();
            waiting.forEach(attempt -> attempt.fail(error));
          }
        });
    send(probe, false);
    pipelines.probe(timeoutMs);
  }

  void close() {
    var error = Status.UNAVAILABLE.withDescription("the connection was closed");
    attempts.forEach(attempt -> attempt.fail(error.asRuntimeException()));
    channel.shutdownNow();
  }
}

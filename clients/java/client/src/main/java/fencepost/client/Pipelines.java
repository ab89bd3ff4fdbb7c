package fencepost.client;

import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import java.time.InstantSource;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The streams of one connection: the current one, and retired ones that callers still wait for. */
final class Pipelines {
  private static final long PAUSE_MIN_MS = 1_000;
  private static final long PAUSE_MAX_MS = 60_000;

  private final ManagedChannel channel;
  private final InstantSource wallClock;
  private final Runnable onResponse;
  private final Set<Pipeline> open = ConcurrentHashMap.newKeySet();

  /** Null until the first attempt that could use a stream. */
  private volatile Pipeline current;

  /** The pause after the current stream, if it never answers. */
  private long pauseMs;

  Pipelines(ManagedChannel channel, InstantSource wallClock, Runnable onResponse) {
    this.channel = channel;
    this.wallClock = wallClock;
    this.onResponse = onResponse;
  }

  /** Returns false if the attempt needs a single call. */
  boolean trySend(Attempt<?, ?> attempt) {
    return current != null && current.trySend(attempt);
  }

  /** Opens a stream for later attempts, unless there is one or it is too early. */
  void openIfDue() {
    Pipeline next;
    boolean isFirst;
    synchronized (this) {
      boolean failed = current != null && !current.hasAnswered();
      if (current != null && !current.isRetiredFor(failed ? pauseMs : PAUSE_MIN_MS)) {
        return;
      }
      pauseMs = failed ? Math.min(2 * pauseMs, PAUSE_MAX_MS) : PAUSE_MIN_MS;
      next = new Pipeline(wallClock, onResponse);
      open.add(next);
      isFirst = current == null;
      current = next;
    }
    if (isFirst) {
      watchForGoAway();
    }
    next.open(channel);
  }

  /**
   * Retires the streams whenever the channel stops being ready, which is all that gRPC shows of a
   * GOAWAY. A busy stream would keep the old connection, and a proxy's old process, forever.
   */
  private void watchForGoAway() {
    ConnectivityState state = channel.getState(false);
    if (state != ConnectivityState.SHUTDOWN) {
      channel.notifyWhenStateChanged(
          state,
          () -> {
            if (state == ConnectivityState.READY) {
              retire();
            }
            watchForGoAway();
          });
    }
  }

  void probe(long timeoutMs) {
    open.forEach(pipeline -> pipeline.probe(timeoutMs));
  }

  void retire() {
    open.forEach(Pipeline::retire);
  }

  void tick(long slowProbeMs) {
    open.removeIf(pipeline -> pipeline.tick(slowProbeMs));
  }
}

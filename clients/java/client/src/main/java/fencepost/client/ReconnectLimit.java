package fencepost.client;

import java.time.InstantSource;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Spaces the connections that timeouts of new work open to one node. Each costs a handshake, and
 * the node may be silent only because it is overloaded. The monitor of the {@link Node} guards it.
 */
final class ReconnectLimit {
  // A pause lasts one to two times as long, so that clients do not connect together.
  private static final long PAUSE_MIN_MS = 1_000;
  private static final long PAUSE_MAX_MS = 16_000;

  private static final long RESET_AFTER_MS = 60_000;

  private final InstantSource wallClock;
  private long pauseMs;
  private long jitteredMs;

  /** Null before the first new connection. */
  private Moment connected;

  ReconnectLimit(InstantSource wallClock) {
    this.wallClock = wallClock;
  }

  boolean allows() {
    return connected == null || connected.elapsedMs() >= jitteredMs;
  }

  void noteConnection() {
    boolean isFirst = connected == null || connected.elapsedMs() >= RESET_AFTER_MS;
    pauseMs = isFirst ? PAUSE_MIN_MS : Math.min(2 * pauseMs, PAUSE_MAX_MS);
    jitteredMs = ThreadLocalRandom.current().nextLong(pauseMs, 2 * pauseMs + 1);
    connected = Moment.now(wallClock);
  }
}

package fencepost.client;

import io.grpc.ConnectivityState;
import java.time.InstantSource;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/**
 * The connections to a node for the long calls that its main connection has no room for. A proxy
 * may allow only 100 calls on a connection, and gRPC would queue a renewal behind them.
 *
 * <p>The lock keeps a connection from being closed as idle while it takes a call. Thousands of
 * waiters may queue for it, so neither the timer nor a renewal ever does. Sending and closing
 * happen outside it, because both run callbacks.
 */
final class ExtraConnections {
  private static final long IDLE_MS = 10_000;

  private final InstantSource wallClock;
  private final Supplier<Connection> opener;

  /** Oldest first, so that the newer ones become idle when there are fewer waiters. */
  private final List<Extra> open = new CopyOnWriteArrayList<>();

  private final Lock lock = new ReentrantLock();
  private boolean closed;

  private final class Extra {
    private final Connection connection = opener.get();
    private final Deadline reconnect = Deadline.after(Node.RECONNECT_MS);
    private volatile Moment used = Moment.now(wallClock);

    /** Whether it takes no new calls. */
    private volatile boolean isRetired;

    /** One that cannot connect fails its calls for a while, so that they do not all try. */
    private void retireIfFailed() {
      if (connection.hasFailedProbe()
          || connection.hasOldCredentials()
          || connection.isSuspect()
          || (connection.state() == ConnectivityState.TRANSIENT_FAILURE && reconnect.hasPassed())) {
        isRetired = true;
      }
    }
  }

  ExtraConnections(InstantSource wallClock, Supplier<Connection> opener) {
    this.wallClock = wallClock;
    this.opener = opener;
  }

  /** Returns a connection that has reserved room for the long call, or null once all are closed. */
  Connection reserve(Attempt<?, ?> attempt) {
    lock.lock();
    try {
      return closed ? null : reserveOrOpen(attempt);
    } finally {
      lock.unlock();
    }
  }

  private Connection reserveOrOpen(Attempt<?, ?> attempt) {
    for (Extra extra : open) {
      if (extra.connection.hasRoom()) {
        extra.retireIfFailed();
        if (!extra.isRetired && extra.connection.tryReserve(attempt)) {
          extra.used = Moment.now(wallClock);
          return extra.connection;
        }
      }
    }
    var extra = new Extra();
    open.add(extra);
    extra.connection.tryReserve(attempt);
    return extra.connection;
  }

  /** Lets the calls in progress finish, and sends later ones on new connections. */
  void retire() {
    open.forEach(extra -> extra.isRetired = true);
  }

  void checkAcceptance() {
    open.forEach(extra -> extra.connection.congestion.checkAcceptance());
  }

  void tick() {
    for (Extra extra : open) {
      extra.connection.tick();
      if (extra.connection.hasLongCalls()) {
        extra.used = Moment.now(wallClock);
      } else if (removeIfUnused(extra)) {
        extra.connection.close();
      }
    }
  }

  private boolean removeIfUnused(Extra extra) {
    if (!lock.tryLock()) {
      return false;
    }
    try {
      extra.retireIfFailed();
      boolean isDue = extra.isRetired || extra.used.elapsedMs() >= IDLE_MS;
      return isDue && !extra.connection.hasLongCalls() && open.remove(extra);
    } finally {
      lock.unlock();
    }
  }

  void close() {
    lock.lock();
    try {
      closed = true;
    } finally {
      lock.unlock();
    }
    open.forEach(extra -> extra.connection.close());
  }
}

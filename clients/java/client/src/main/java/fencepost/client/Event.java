package fencepost.client;

import java.time.Duration;
import java.util.Locale;

/** Something that has happened in a client. Later versions may add fields and kinds. */
public final class Event {
  /** What has happened. Each ACQUIRED is followed by one LOST or one RELEASED. */
  public enum Kind {
    /** A hold has got a lock, or one of its locks. The duration is its wait. */
    ACQUIRED,
    /**
     * A hold has ended without the lock, or a candidate has not reached the cluster for another
     * timeout. The duration is the wait.
     */
    NOT_ACQUIRED,
    /** A renewal was acknowledged. The duration is what was left until the previous deadline. */
    RENEWED,
    /** An attempt to renew has failed. The duration is the time left. */
    RENEWAL_FAILED,
    /** A lease was lost, or its client was closed. The duration is the time held. */
    LOST,
    /**
     * The caller has closed or detached a lease that it still held. The duration is the time held.
     */
    RELEASED,
    /** Another node than before has answered a call. */
    NODE_CHANGED;

    /** Returns the name that clients in all languages use, such as {@code not_acquired}. */
    @Override
    public String toString() {
      return name().toLowerCase(Locale.ROOT);
    }
  }

  private final Kind kind;
  private final String resource;
  private final long token;
  private final long durationNanos;
  private final long ttlMs;
  private final String node;
  private final Throwable error;

  Event(
      Kind kind,
      String resource,
      long token,
      long nanos,
      long ttlMs,
      String node,
      Throwable error) {
    this.kind = kind;
    this.resource = resource;
    this.token = token;
    durationNanos = nanos;
    this.ttlMs = ttlMs;
    this.node = node;
    this.error = error;
  }

  /** Returns what has happened. */
  public Kind kind() {
    return kind;
  }

  /** Returns the name of the resource. It is empty for NODE_CHANGED. */
  public String resource() {
    return resource;
  }

  /** Returns the token of the lease, or 0 if there is none. */
  public long token() {
    return token;
  }

  /** Returns the time that the {@link Kind} describes. It is zero for NODE_CHANGED. */
  public Duration duration() {
    return Duration.ofNanos(durationNanos);
  }

  /** Returns the TTL of the lease, or zero if there is none. */
  public Duration ttl() {
    return Duration.ofMillis(ttlMs);
  }

  /** Returns the new node's {@code host:port} for NODE_CHANGED, and is otherwise empty. */
  public String node() {
    return node;
  }

  /**
   * Returns the cause of a loss, a failure or a cancellation, and otherwise null. For LOST, it is a
   * {@link LeaseLostException}, which has the reason.
   */
  public Throwable error() {
    return error;
  }

  /**
   * Returns why a hold is NOT_ACQUIRED: {@code busy} if another holder had the lock, {@code
   * unavailable} if the cluster did not answer, or {@code other}. It is empty for other kinds.
   */
  public String reason() {
    if (kind != Kind.NOT_ACQUIRED) {
      return "";
    }
    if (error == null) {
      return "busy";
    }
    boolean outage =
        error instanceof CallFailedException failure && failure.isOutage()
            || error instanceof LeaseLostException loss && loss.isOutage;
    return outage ? "unavailable" : "other";
  }

  @Override
  public String toString() {
    return "Event[kind=%s, resource=%s, token=%s, duration=%s, ttl=%s, node=%s, error=%s]"
        .formatted(kind, resource, token, duration(), ttl(), node, error);
  }
}

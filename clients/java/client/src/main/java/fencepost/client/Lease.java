package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.guard.Sequencer;
import fencepost.v1.IssuerOuterClass.Ended;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * A held lock, which the client renews until it is closed or lost. All methods are thread-safe.
 *
 * <p>A process can be paused just after {@link #check}. Send {@link #token} with each write, so
 * that a guard can refuse a late one.
 */
public final class Lease implements AutoCloseable {
  final RenewItem grant;
  final long ttlMs;

  /** Whether the keeper has a renewal in progress. */
  volatile boolean renewing;

  /** Why renewals have failed since the last success, or null. */
  volatile CallFailedException renewalFailure;

  /** Whether the keeper has begun the release at the time limit. */
  volatile boolean releasing;

  /** How long the resource stays locked, whichever thread makes the last call. */
  private volatile Deadline keepUntil = Deadline.after(0);

  private final Transport transport;
  private final LeaseKeeper keeper;
  private final String clusterId;
  private final Sequencer sequencer;

  /** Held during the last call, so that closing the client waits for it. */
  private final Lock lastCall = new ReentrantLock();

  private boolean givenUp;

  /** Guards the fields below. It is never held during a call or a callback. */
  private final Object state = new Object();

  private final List<Consumer<? super LeaseLostException>> callbacks = new ArrayList<>();
  private Interval validity;
  private Interval limit;
  private String lossReason;
  private boolean closed;

  Lease(
      Transport transport,
      LeaseKeeper keeper,
      ResponseHeader header,
      RenewItem grant,
      HoldOptions options,
      Interval validity) {
    this.transport = transport;
    this.keeper = keeper;
    this.grant = grant;
    this.validity = validity;
    ttlMs = options.ttlMs;
    limit = new Interval(validity.start(), options.atMostMs);
    clusterId = header.getClusterId();
    sequencer =
        new Sequencer(grant.getToken(), grant.getResource(), Optional.of(header.getIssuer()));
  }

  /** Returns the fencing token, which is higher than that of every earlier grant. */
  public long token() {
    return grant.getToken();
  }

  /** Returns the name of the locked resource. */
  public String resource() {
    return grant.getResource();
  }

  /**
   * Returns the holder name of this lease. With access control, nodes put the caller's name before
   * it.
   */
  public String holder() {
    return grant.getHolder();
  }

  /** Returns the token with the names of its resource and issuer. */
  public Sequencer sequencer() {
    return sequencer;
  }

  /** Returns the headers to send with each request to a guarded service. */
  public Map<String, String> headers() {
    return sequencer.headers();
  }

  /**
   * Throws {@link LeaseLostException} if the lease is lost or closed. It reads the clock and makes
   * no call.
   */
  public void check() {
    synchronized (state) {
      if (!isHeld()) {
        throw new LeaseLostException(
            resource(), lossReason == null ? "it was released" : lossReason);
      }
    }
  }

  /**
   * Runs the callback once on another thread when the lease is lost, or now if it is lost already.
   * Closing the lease is not a loss.
   */
  public void onLost(Consumer<? super LeaseLostException> callback) {
    required("callback", callback);
    synchronized (state) {
      if (isHeld()) {
        callbacks.add(callback);
      } else if (lossReason != null) {
        report(callback);
      }
    }
  }

  /**
   * Renews the lease, and moves the limit of {@link HoldOptions#withAtMost} to this long from now.
   * The TTL and the token stay the same.
   *
   * @throws LeaseLostException if the lease is lost
   * @throws CallFailedException if the renewal failed; the old limit then remains
   */
  public void extend(Duration atMost) throws InterruptedException {
    long atMostMs = Limits.check("atMost", atMost, 0, Limits.FOREVER_MS);
    Supplier<RenewRequest> request =
        () -> {
          check();
          return RenewRequest.newBuilder().addItems(grant).build();
        };
    var reply =
        transport.call(
            Rpc.RENEW, request, LeaseKeeper.attemptMs(ttlMs), Deadline.after(transport.timeoutMs));
    synchronized (state) {
      renewed(LeaseKeeper.outcome(reply.response(), 0), reply.sent());
      check();
      limit = new Interval(reply.sent(), atMostMs);
    }
    keeper.wake();
  }

  /**
   * Releases the lock, also on an interrupted thread. If no node answers, the lease expires
   * instead. Further calls do nothing.
   *
   * @throws LeaseLostException if the lease was lost or revoked before this call
   */
  @Override
  public void close() {
    closeAfter(Duration.ZERO);
  }

  /**
   * Like {@link #close}, but the resource stays locked for the given time (up to 24 h), even if
   * this process exits. For less than 100 ms, this method sleeps.
   */
  public void closeAfter(Duration rest) {
    Deadline end = Deadline.after(Limits.check("rest", rest, 0, Limits.DAY_MS));
    String reason;
    synchronized (state) {
      if (closed) {
        return;
      }
      reason = isHeld() ? null : lossReason;
      closed = true;
      keepUntil = end;
    }
    Optional<Ended> ended = giveUp(Deadline.after(transport.timeoutMs));
    // An expiry came after the check above. A revocation may have come at any time since the last
    // renewal.
    if (reason == null) {
      reason =
          ended
              .filter(it -> it.getHow() == EndedHow.ENDED_HOW_REVOKED)
              .map(Lease::describe)
              .orElse(null);
    }
    if (reason != null) {
      throw new LeaseLostException(resource(), reason);
    }
  }

  /**
   * Makes the last call for a lease that has ended, unless another thread has made it. Returns what
   * the cluster says about an earlier end.
   */
  Optional<Ended> giveUp(Deadline deadline) {
    lastCall.lock();
    try {
      if (givenUp) {
        return Optional.empty();
      }
      givenUp = true;
      if (keepUntil.remainingMs() >= Limits.TTL_MIN_MS) {
        return transport
            .cleanUp(Rpc.RENEW, this::lastRenewal, deadline)
            .map(response -> LeaseKeeper.outcome(response, 0).getEnded());
      }
      Threads.uninterruptibly(() -> MILLISECONDS.sleep(keepUntil.remainingMs()));
      return transport.release(grant, deadline).map(ReleaseResponse::getEnded);
    } finally {
      keeper.remove(this);
      lastCall.unlock();
    }
  }

  private RenewRequest lastRenewal() {
    long restMs = Math.max(keepUntil.remainingMs(), Limits.TTL_MIN_MS);
    return RenewRequest.newBuilder().addItems(grant.toBuilder().setTtlMs(restMs)).build();
  }

  /** Reads the clock, and records a loss if it finds one. */
  boolean isHeld() {
    synchronized (state) {
      if (limit.remainingMs() <= 0) {
        lose("its time limit has passed");
      } else if (validity.safeMs() <= 0) {
        CallFailedException failure = renewalFailure;
        lose("it was not renewed in time" + (failure == null ? "" : ": " + failure.getMessage()));
      } else if (!clusterId.equals(transport.cluster.id())) {
        lose("the cluster was formed anew");
      }
      return !closed && lossReason == null;
    }
  }

  long untilLimitMs() {
    synchronized (state) {
      return closed || releasing ? Limits.FOREVER_MS : limit.remainingMs();
    }
  }

  long untilExpiryMs() {
    synchronized (state) {
      return isHeld() ? validity.safeMs() : Limits.FOREVER_MS;
    }
  }

  long untilRenewalMs() {
    synchronized (state) {
      boolean needed = !renewing && isHeld() && validity.endsBefore(limit);
      return needed ? validity.lengthMs() / 3 - validity.start().elapsedMs() : Limits.FOREVER_MS;
    }
  }

  /** Applies the outcome of a renewal. One that arrives after the deadline changes nothing. */
  void renewed(RenewOutcome outcome, Moment sent) {
    synchronized (state) {
      var next = new Interval(sent, outcome.getRenewed().getLeaseMs());
      if (!outcome.hasRenewed()) {
        lose(describe(outcome.getEnded()));
      } else if (isHeld() && sent.nanos() - validity.start().nanos() > 0) {
        validity = next;
        renewalFailure = null;
      }
    }
  }

  void lose(String reason) {
    synchronized (state) {
      if (!closed && lossReason == null) {
        lossReason = reason;
        callbacks.forEach(this::report);
        callbacks.clear();
      }
    }
  }

  private void report(Consumer<? super LeaseLostException> callback) {
    String reason = lossReason;
    Threads.POOL.execute(() -> callback.accept(new LeaseLostException(resource(), reason)));
  }

  static String describe(Ended ended) {
    return switch (ended.getHow()) {
      case ENDED_HOW_RELEASED -> "it was released";
      case ENDED_HOW_EXPIRED -> "it has expired";
      case ENDED_HOW_REVOKED -> "it was revoked";
      case ENDED_HOW_SUPERSEDED -> "its holder has acquired it again";
      default -> "the cluster does not know the grant";
    };
  }
}

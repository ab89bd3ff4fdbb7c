package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import com.fasterxml.jackson.annotation.JsonProperty;
import fencepost.client.Event.Kind;
import fencepost.guard.FencingTokens;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * A held lock, which the client renews until it is closed or lost. All methods are thread-safe.
 *
 * <p>A process can be paused just after {@link #check}. Send {@link #token} with each write, so
 * that a guard can refuse a late one.
 */
public final class Lease implements AutoCloseable, FencingTokens {
  /** The time between the notice of the maximum and the release. */
  private static final long NOTICE_MS = 100;

  private static final Deadline NO_MINIMUM = Deadline.after(0);

  /** How far {@link #detach} has come. After a failure, it is NONE again. */
  private enum Detachment {
    NONE,
    RUNNING,
    DONE
  }

  // Serializers see only these three fields. JSON numbers are too short for a token.
  @JsonProperty private final String resource;
  @JsonProperty private final String token;
  @JsonProperty private final String holder;

  final transient RenewItem grant;
  final transient long ttlMs;
  final transient Calls calls;
  final transient Renewer renewer;

  /** The thread that has acquired the lease. */
  final transient Thread caller;

  transient volatile boolean isInGroup;
  transient volatile boolean isInSharedLock;

  /** Whether the holder still waits for the other side of a shared lock, and so does not work. */
  transient volatile boolean awaitsTurn;

  /** Whether the renewer has a renewal in progress. */
  transient volatile boolean renewing;

  /** Why renewals have failed since the last success, or null. */
  transient volatile CallFailedException renewalFailure;

  /** Leaves the queue of a semaphore. It starts before the caller gets the lease of its slot. */
  transient volatile List<CleanupJob> queueCleanup = List.of();

  private final transient Cleanup cleanup;
  private final transient long timeoutMs;
  private final transient long failureWaitMs;
  private final transient String clusterId;
  private final transient Sequencer sequencer;

  /** Guards the fields below. It is never held during a call or a callback. */
  private final transient Object state = new Object();

  /** After a loss, these are the callbacks that have not found a thread yet. */
  private final transient List<Consumer<? super LeaseLostException>> callbacks = new ArrayList<>();

  private transient Interval validity;
  private transient Interval limit;
  private transient boolean hasLoweredTtl;

  /** The client's {@link Stalls} at the start of the validity. */
  private transient long earlierStallsMs;

  /** The end of the minimum hold. A step of the wall clock must not shorten it. */
  private transient Deadline keepUntil = NO_MINIMUM;

  /** When the renewer begins the cleanup, or null. */
  private transient Deadline giveUpAt;

  /** Whether a listener has got ACQUIRED, but not yet LOST or RELEASED. */
  private transient boolean emitsEvents;

  private transient Detachment detachment = Detachment.NONE;
  private transient long cleanupMs;
  private transient long acquiredNanos;
  private transient CleanupJob job;
  private transient Loss loss;
  private transient boolean closed;
  private transient boolean hasMinimum;
  private transient boolean keepsAfterFailure;
  private transient boolean hasFailed;

  /** Whether the renewals continue after the loss, because a closing client waits for the work. */
  private transient boolean isStopping;

  /** Also true if the lease was lost for another reason before. */
  private transient boolean isRevoked;

  /** Whether a closed client has left the lock to expire. */
  private transient boolean isAbandoned;

  Lease(Hold hold, ResponseHeader header, RenewItem grant, HoldOptions options, Interval validity) {
    calls = hold.calls;
    renewer = hold.renewer;
    cleanup = hold.cleanup;
    caller = hold.caller;
    timeoutMs = hold.timeoutMs;
    failureWaitMs = hold.failureWaitMs;
    this.grant = grant;
    this.validity = validity;
    earlierStallsMs = calls.stalls.totalMs();
    resource = grant.getResource();
    token = Long.toString(grant.getToken());
    holder = grant.getHolder();
    ttlMs = options.leaseMs();
    cleanupMs = cleanup.retryMs(options);
    limit = new Interval(validity.start(), Limits.FOREVER_MS);
    clusterId = header.getClusterId();
    sequencer = new Sequencer(grant.getToken(), resource, Optional.of(header.getIssuer()));
  }

  /** Returns the fencing token, which is higher than that of every earlier grant. */
  public long token() {
    return grant.getToken();
  }

  /** Returns the name of the locked resource. */
  public String resource() {
    return resource;
  }

  /**
   * Returns the holder name of this lease. With access control, nodes put the caller's name before
   * it.
   */
  public String holder() {
    return holder;
  }

  /** Returns the token with the names of its resource and issuer. */
  public Sequencer sequencer() {
    return sequencer;
  }

  @Override
  public List<Sequencer> sequencers() {
    return List.of(sequencer);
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
        Loss end = detachment == Detachment.NONE ? Loss.RELEASED : Loss.DETACHED;
        throw new LeaseLostException(
            resource,
            loss == null ? end : loss,
            renewalFailure != null && renewalFailure.isOutage());
      }
    }
  }

  /**
   * Runs the callback once on another thread when the lease is lost, or now if it is lost already.
   * Closing the lease is not a loss.
   */
  public void onLost(Consumer<? super LeaseLostException> callback) {
    required("callback", callback);
    Loss known;
    synchronized (state) {
      if (isHeld()) {
        callbacks.add(callback);
        return;
      }
      known = loss;
    }
    if (known != null && !report(callback, known)) {
      callback.accept(new LeaseLostException(resource, known));
    }
  }

  /**
   * Returns the time until the lease is lost if no renewal succeeds, or until its maximum if that
   * is earlier. It is zero once the lease is lost or closed. It reads the clock and makes no call.
   */
  public Duration remaining() {
    long ms = untilLossMs();
    return Duration.ofMillis(ms == Limits.FOREVER_MS ? 0 : ms);
  }

  /**
   * Runs the callback once on another thread when less than the notice {@linkplain #remaining
   * remains} or the lease is lost, or now if that is so already. Use it to stop work that no guard
   * checks. The renewals continue. The callback does not run after a close or a detach in time.
   *
   * @param notice from zero to a little less than the two thirds of the TTL that remain at each
   *     renewal; half the TTL is always valid
   * @return a handle that cancels the callback
   */
  public Notice onRunningOut(Duration notice, Runnable callback) {
    return Notice.register(List.of(this), notice, callback);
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
    Moment sent = renew(Deadline.after(timeoutMs));
    synchronized (state) {
      check();
      limit = new Interval(sent, atMostMs);
    }
    renewer.wake();
  }

  /** Renews now, and returns when the request was sent. The lease may be lost afterwards. */
  Moment renew(Deadline deadline) throws InterruptedException {
    Supplier<RenewRequest> request =
        () -> {
          check();
          return RenewRequest.newBuilder().addItems(grant).build();
        };
    var call = new Call<>(Rpc.RENEW, request, deadline);
    call.retry =
        failure -> {
          renewalFailed(failure, call.attemptStartNanos);
          return failure.isRetryable();
        };
    var reply = calls.run(call.urgent(Lane.IMMEDIATE, Renewer.attemptMs(ttlMs)));
    renewed(Renewer.outcome(reply.response(), 0), reply.sent());
    return reply.sent();
  }

  /**
   * Moves the limit of {@link HoldOptions#withAtMost} to this long from now. Unlike {@link
   * #extend}, it makes no call, so an outage can still end the lease earlier. It does not shorten a
   * minimum.
   *
   * @throws LeaseLostException if the lease is lost
   */
  public void moveAtMost(Duration atMost) {
    long atMostMs = Limits.check("atMost", atMost, 0, Limits.FOREVER_MS);
    synchronized (state) {
      check();
      limit = new Interval(calls.now(), atMostMs);
    }
    renewer.wake();
  }

  /**
   * Moves the end of {@link HoldOptions#withAtLeast} to this long from now: 0 to 24 h. It makes no
   * call and keeps the TTL, so after a crash, the lock ends within one TTL. It does nothing once
   * the lease or the client is closed, or the lock was given up at its maximum.
   *
   * @throws InvalidArgumentException if the hold has no minimum, because its options then do not
   *     say how a failure is treated
   */
  public void moveAtLeast(Duration atLeast) {
    Deadline end = Deadline.after(Limits.check("atLeast", atLeast, 0, Limits.DAY_MS));
    synchronized (state) {
      if (!hasMinimum && !atLeast.isZero()) {
        throw new InvalidArgumentException(
            "atLeast", "can be moved only if the hold has a minimum: set one with withAtLeast");
      }
      if (!closed) {
        keepUntil = end;
      }
    }
  }

  /**
   * Reports that the work has failed, so that {@link #close} releases the lock even within its
   * {@linkplain HoldOptions#withAtLeast minimum}, and a retry can run. It makes no call. It does
   * nothing once the lease is closed, or with {@link HoldOptions#withKeepAfterFailure}.
   */
  public void markFailed() {
    synchronized (state) {
      hasFailed = true;
    }
  }

  /** A loss counts as a failure, because the caller gets an exception and may retry. */
  private void endMinimumIfFailed() {
    if ((hasFailed || loss != null) && !keepsAfterFailure) {
      keepUntil = NO_MINIMUM;
    }
  }

  /**
   * Ends this lease without releasing its lock, and returns a ticket for {@link
   * FencepostClient#resume}. The ticket is one line of text without credentials. It keeps the lock
   * for the given time: 100 ms to 24 h. Afterwards, {@link #close} does nothing.
   *
   * <p>If the call fails or is interrupted, the lease has ended too, and the client releases it.
   *
   * @throws InvalidArgumentException if the time is invalid, or the lease is part of a group or a
   *     shared lock, or within its minimum hold; the lease then continues
   * @throws LeaseLostException if the lease is lost or closed
   */
  public String detach(Duration keep) throws InterruptedException {
    long keepMs = Limits.check("keep", keep, Limits.TTL_MIN_MS, Limits.DAY_MS);
    String ticket =
        new Ticket(resource, holder, token(), sequencer.issuer().orElseThrow()).toJson();
    var request = RenewRequest.newBuilder().addItems(grant.toBuilder().setTtlMs(keepMs));
    var call = new Call<>(Rpc.RENEW, request::build, Deadline.after(timeoutMs));
    beginDetaching(keepMs);
    try {
      var reply = calls.run(call.urgent(Lane.IMMEDIATE, Renewer.attemptMs(ttlMs)));
      finishDetaching(Renewer.outcome(reply.response(), 0));
    } catch (InterruptedException | RuntimeException | Error e) {
      synchronized (state) {
        detachment = Detachment.NONE;
      }
      long waitMs = e instanceof InterruptedException ? Cleanup.CANCELLED_WAIT_MS : failureWaitMs;
      if (e instanceof FencepostException failure) {
        failure.setEffect(true);
      }
      cleanup.await(List.of(giveUp()), queueCleanup, waitMs, timeoutMs);
      throw e;
    }
    cleanup.await(List.of(), queueCleanup, timeoutMs, timeoutMs);
    return ticket;
  }

  private void beginDetaching(long keepMs) {
    synchronized (state) {
      check();
      if (isInGroup) {
        throw new InvalidArgumentException(
            "lease", "is one of several resources; only a single lock or a slot can be detached");
      }
      if (isInSharedLock) {
        throw new InvalidArgumentException(
            "lease",
            "of a shared lock cannot be detached, because a new token loses its position in the"
                + " order");
      }
      if (!keepUntil.hasPassed()) {
        throw new InvalidArgumentException(
            "lease",
            "cannot be detached within its minimum hold, which ends in "
                + keepUntil.remainingMs()
                + " ms");
      }
      callbacks.clear();
      closed = true;
      detachment = Detachment.RUNNING;
      cleanupMs = Math.max(cleanupMs, keepMs);
      emitEnd();
    }
  }

  private void finishDetaching(RenewOutcome outcome) {
    synchronized (state) {
      if (job != null) {
        throw new ClientClosedException(); // Closing the client has begun to release the grant.
      }
      if (!outcome.hasRenewed()) {
        throw new LeaseLostException(resource, Loss.of(outcome.getEnded()));
      }
      detachment = Detachment.DONE;
      renewer.remove(this);
    }
  }

  /** Returns whether a shutdown waits for this lease. */
  boolean isInUse() {
    synchronized (state) {
      boolean awaitsRelease = !closed && job == null && limit.remainingMs() <= 0;
      return protectsWork() || awaitsRelease || detachment == Detachment.RUNNING;
    }
  }

  /**
   * A revoked lease counts until its deadline, because the next holder may wait for its release.
   */
  private boolean protectsWork() {
    return !awaitsTurn && (isRenewed() || (isRevoked && isOpenAndInTime()));
  }

  private boolean isOpenAndInTime() {
    return !closed && validity.safeMs() > 0 && limit.remainingMs() > 0;
  }

  /**
   * Releases the lock, or leaves it to the end of its minimum hold unless the work has {@linkplain
   * #markFailed failed} or the lease is lost. Further calls do nothing.
   *
   * <p>It waits for up to the hold's timeout. On an interrupted thread or in a cancelled gRPC
   * context, it waits only 250 ms, unless the hold has a minimum that a failure ends. If no node
   * has answered by then, the client retries in the background.
   *
   * @throws LeaseLostException if the lease was lost, revoked or taken over before this call
   */
  @Override
  public void close() {
    if (markClosed(0)) {
      finishClosing(List.of(this));
    }
  }

  /**
   * Like {@link #close}, but the resource stays locked for the given time (up to 24 h), even if
   * this process exits. For less than 100 ms, this method sleeps.
   */
  public void closeAfter(Duration rest) {
    long restMs = Limits.check("rest", rest, 0, Limits.DAY_MS);
    Deadline end = Deadline.after(restMs);
    if (markClosed(restMs)) {
      if (restMs < Limits.TTL_MIN_MS) {
        Threads.uninterruptibly(() -> MILLISECONDS.sleep(restMs == 0 ? 0 : end.remainingMs() + 1));
      }
      finishClosing(List.of(this));
    }
  }

  /** Closes leases of one client concurrently, and throws the first loss. */
  static void closeAll(List<Lease> leases) {
    // The bits and the index need no memory. A group has at most 64 leases.
    long open = 0;
    for (int i = 0; i < leases.size(); i++) {
      open |= leases.get(i).markClosed(0) ? 1L << i : 0;
    }
    if (open != 0) {
      finishGroup(BitSet.valueOf(new long[] {open}).stream().mapToObj(leases::get).toList());
    }
  }

  /** The loss of one lease fails the work, so it ends the minimum of all. */
  private static void finishGroup(List<Lease> leases) {
    if (leases.stream().anyMatch(Lease::wasLost)) {
      leases.forEach(Lease::dropMinimum);
    }
    try {
      finishClosing(leases);
    } catch (LeaseLostException loss) {
      // If only the last renewals have revealed the loss, they have kept the other locks.
      releaseKept(leases);
      throw loss;
    }
  }

  /** Ends the minimum of closed leases, because their block has failed after it closed them. */
  static void endMinimum(List<Lease> leases) {
    if (leases.get(0).mayFreeRetry()) {
      releaseKept(leases);
    }
  }

  private static void releaseKept(List<Lease> leases) {
    List<Lease> kept = leases.stream().filter(Lease::dropMinimum).toList();
    if (!kept.isEmpty()) {
      awaitCleanup(kept);
    }
  }

  private boolean wasLost() {
    synchronized (state) {
      return loss != null;
    }
  }

  /** Makes the next {@link #giveUp} release a closed lease. Returns false if nothing changes. */
  private boolean dropMinimum() {
    synchronized (state) {
      if (keepsAfterFailure || keepUntil.hasPassed()) {
        return false;
      }
      keepUntil = NO_MINIMUM;
      job = null;
      return true;
    }
  }

  /**
   * Ends the renewals, and returns false if the lease was closed before. This works with a full
   * heap, which may be why the caller's block has ended; the renewer then does the rest.
   */
  boolean markClosed(long restMs) {
    synchronized (state) {
      if (closed) {
        return false;
      }
      try {
        if (isHeld()) {
          callbacks.clear();
        }
        endMinimumIfFailed();
        if (restMs > keepUntil.remainingMs()) {
          keepUntil = Deadline.after(restMs);
        }
        if (restMs > 0 && restMs < Limits.TTL_MIN_MS) {
          giveUpAt = Deadline.after(restMs + 1);
        }
      } finally {
        closed = true;
        emitEnd();
      }
      return true;
    }
  }

  private static void finishClosing(List<Lease> leases) {
    awaitCleanup(leases);
    leases.forEach(Lease::checkEnd);
  }

  private static void awaitCleanup(List<Lease> leases) {
    Lease first = leases.get(0);
    List<CleanupJob> jobs = leases.stream().filter(Lease::needsRelease).map(Lease::giveUp).toList();
    if (first.mayFreeRetry()) {
      first.cleanup.awaitInFull(jobs, first.queueCleanup, first.timeoutMs);
    } else {
      first.cleanup.await(jobs, first.queueCleanup, first.timeoutMs, first.timeoutMs);
    }
  }

  /** A retry that came before such a release would find the minimum, and be skipped. */
  private boolean mayFreeRetry() {
    synchronized (state) {
      return hasMinimum && !keepsAfterFailure;
    }
  }

  private boolean needsRelease() {
    synchronized (state) {
      return !isAbandoned;
    }
  }

  private void checkEnd() {
    synchronized (state) {
      Loss end = loss == null ? Loss.of(job.ended) : loss;
      if (loss != null || end.isEviction()) {
        throw new LeaseLostException(resource, end);
      }
    }
  }

  /** Returns the resource, the token and the holder. */
  @Override
  public String toString() {
    return "Lease[resource=" + resource + ", token=" + token + ", holder=" + holder + "]";
  }

  /** Starts the minimum and the maximum, just before the caller gets the lease. */
  void begin(Deadline minimum, Interval maximum, HoldOptions options) {
    synchronized (state) {
      keepUntil = minimum;
      limit = maximum;
      hasLoweredTtl = options.lowersTtl();
      hasMinimum = options.atLeastMs > 0;
      keepsAfterFailure = options.keepsAfterFailure;
    }
  }

  /** Returns when the request that granted or last renewed the lease was sent. */
  Moment renewedAt() {
    synchronized (state) {
      return validity.start();
    }
  }

  /**
   * Returns the cleanup of a lease that has ended. Only the first call adds it to the queue. A
   * detached lease has none.
   */
  CleanupJob giveUp() {
    synchronized (state) {
      emitEnd();
      if (job == null && detachment != Detachment.DONE) {
        // The work may still run unless its holder has closed the lease.
        RenewItem item = grant.toBuilder().setFinished(closed).build();
        job = cleanup.add(CleanupJob.release(item, isRevoked ? NO_MINIMUM : keepUntil, cleanupMs));
      }
      leaveRenewer();
      return job;
    }
  }

  /** The lease stays until each callback has found a thread. */
  private void leaveRenewer() {
    if (callbacks.isEmpty()) {
      renewer.remove(this);
    }
  }

  /**
   * Reports a loss, and gives up a lease that is closed or past its maximum. Returns the time until
   * its next event. It works from the state alone, so the next tick repeats a step that has failed.
   */
  long tick() {
    synchronized (state) {
      if (isRenewed()) {
        notifyHolder();
        return Math.min(limit.remainingMs(), Math.min(validity.safeMs(), untilRenewalMs()));
      }
      if (detachment == Detachment.RUNNING) {
        return Limits.FOREVER_MS;
      }
      notifyHolder();
      if (isAbandoned) {
        leaveRenewer();
        return Limits.FOREVER_MS;
      }
      if (!closed && giveUpAt == null) {
        if (limit.remainingMs() > 0 || !callbacks.isEmpty()) {
          return callbacks.isEmpty() ? limit.remainingMs() : Limits.FOREVER_MS;
        }
        giveUpAt = Deadline.after(NOTICE_MS);
        endMinimumIfFailed();
      }
      if (giveUpAt != null && !giveUpAt.hasPassed()) {
        return giveUpAt.remainingMs();
      }
      giveUp();
      return Limits.FOREVER_MS;
    }
  }

  /** Reads the clock, and records a loss if it finds one. */
  boolean isHeld() {
    synchronized (state) {
      if (closed || loss != null) {
        return false;
      }
      boolean expiring = validity.safeMs() <= 0;
      if (limit.remainingMs() <= 0 || (expiring && !validity.endsBefore(limit))) {
        lose(Loss.MAXIMUM_HOLD);
      } else if (expiring) {
        lose(Loss.notRenewed(renewalFailure, calls.stalls.totalMs() - earlierStallsMs, ttlMs));
      } else if (!clusterId.equals(calls.cluster.id())) {
        lose(Loss.NEW_CLUSTER);
      }
      return loss == null;
    }
  }

  /**
   * Returns whether the lease is held, or kept for work that a closing client has asked to stop.
   */
  boolean isRenewed() {
    synchronized (state) {
      return isHeld() || (isStopping && isOpenAndInTime());
    }
  }

  /** Returns 0 after a loss, and FOREVER_MS after another end. */
  long untilLossMs() {
    synchronized (state) {
      if (isHeld()) {
        return Math.max(Math.min(validity.safeMs(), limit.remainingMs()), 0);
      }
      return loss == null ? Limits.FOREVER_MS : 0;
    }
  }

  long untilRenewalMs() {
    synchronized (state) {
      // A lowered TTL ends with the limit, so a late move of that would leave no time to renew.
      boolean needed = !renewing && isRenewed() && (hasLoweredTtl || validity.endsBefore(limit));
      return needed ? validity.lengthMs() / 3 - validity.start().elapsedMs() : Limits.FOREVER_MS;
    }
  }

  /** Applies the outcome of a renewal. One that arrives after the deadline changes nothing. */
  void renewed(RenewOutcome outcome, Moment sent) {
    synchronized (state) {
      var next = new Interval(sent, outcome.getRenewed().getLeaseMs());
      if (!outcome.hasRenewed()) {
        lose(Loss.of(outcome.getEnded()));
      } else if (isRenewed() && sent.nanos() - validity.start().nanos() > 0) {
        Interval previous = validity;
        validity = next;
        // A stall while the response was on its way has used up a part of the new validity.
        earlierStallsMs = Math.max(earlierStallsMs, calls.stalls.totalMs() - sent.elapsedMs());
        renewalFailure = null;
        emitRenewal(previous, null);
      }
    }
  }

  void renewalFailed(CallFailedException failure, long startNanos) {
    synchronized (state) {
      // It explains no loss if it comes after the deadline, or a later renewal has succeeded.
      if (validity.safeMs() > 0 && startNanos - validity.start().nanos() >= 0) {
        renewalFailure = failure;
      }
      emitRenewal(validity, failure);
    }
  }

  /** Starts the events of this lease. Its monitor keeps them in order. */
  void emitAcquired(long startNanos) {
    synchronized (state) {
      acquiredNanos = System.nanoTime();
      calls.events.ofLease(Kind.ACQUIRED, this, acquiredNanos - startNanos, null);
      emitsEvents = true;
      emitEnd();
    }
  }

  private void emitRenewal(Interval left, Throwable error) {
    if (emitsEvents) {
      Kind kind = error == null ? Kind.RENEWED : Kind.RENEWAL_FAILED;
      calls.events.ofLease(kind, this, MILLISECONDS.toNanos(Math.max(left.safeMs(), 0)), error);
    }
  }

  /** Emits the last event, if the lease has ended. */
  private void emitEnd() {
    if (emitsEvents && (closed || loss != null)) {
      try {
        var error = loss == null ? null : new LeaseLostException(resource, loss);
        Kind kind = loss == null ? Kind.RELEASED : Kind.LOST;
        calls.events.ofLease(kind, this, System.nanoTime() - acquiredNanos, error);
        emitsEvents = false;
      } catch (OutOfMemoryError e) {
        // Closing must work with a full heap. The next tick, or giveUp, tries again.
      }
    }
  }

  /** Reports the lease as lost because the client closes, but lets its renewals continue. */
  void askToStop() {
    synchronized (state) {
      if (isHeld()) {
        lose(Loss.CLIENT_CLOSED);
        isStopping = true;
      }
    }
  }

  /** Leaves the lock to expire if its holder still runs, and otherwise releases it. */
  void abandon() {
    synchronized (state) {
      if (closed || job != null) {
        giveUp();
        return;
      }
      if (protectsWork()) {
        calls.warnings.addOrCount(
            "work outlasts the shutdown",
            resource,
            "the holder of " + resource + " has outlasted the shutdown; its lock will expire");
      }
      // A hold that awaits its turn fails, and releases the grant.
      lose(awaitsTurn ? Loss.CLIENT_CLOSED : Loss.SHUTDOWN_OVER);
      isAbandoned = true;
      leaveRenewer();
    }
  }

  boolean hasMaximum() {
    synchronized (state) {
      return limit.lengthMs() < Limits.FOREVER_MS;
    }
  }

  void lose(Loss cause) {
    synchronized (state) {
      isStopping = false;
      isRevoked |= cause == Loss.REVOKED;
      if (!closed && loss == null) {
        loss = cause;
        renewer.wake(); // for the notices
        notifyHolder();
      }
    }
  }

  private void notifyHolder() {
    emitEnd();
    while (loss != null && !callbacks.isEmpty() && report(callbacks.get(0), loss)) {
      callbacks.remove(0);
    }
  }

  private boolean report(Consumer<? super LeaseLostException> callback, Loss cause) {
    var error = new LeaseLostException(resource, cause);
    return calls.threads.tryCallback(() -> callback.accept(error));
  }
}

package fencepost.client;

import static fencepost.client.BlockRunner.withoutResult;
import static fencepost.guard.InvalidArgumentException.required;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.client.SharedLockAcquisition.Side;
import fencepost.guard.FencingTokens;
import fencepost.guard.InvalidArgumentException;
import fencepost.guard.Sequencer;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/**
 * A client of a fencepost cluster. It is thread-safe, and one is enough for a process.
 *
 * <pre>{@code
 * try (Lease lease = client.hold("reports", Duration.ofMinutes(1))) {
 *   writeReport(lease.token());
 * }
 * }</pre>
 *
 * <p>For a scheduled job, {@linkplain #hold(String, HoldOptions, LockedBlock) pass the work as a
 * block}, so that the client sees whether it fails.
 *
 * <p>To cancel a call, interrupt its thread. Every call can throw {@link InvalidArgumentException},
 * {@link CallFailedException} and {@link ClientClosedException}.
 */
public final class FencepostClient implements AutoCloseable {
  final Renewer renewer;
  final Calls calls;
  private final Cleanup cleanup;
  private final String holderStart;
  private final String settings;
  final SlotCallers slotCallers = new SlotCallers();

  /** The holds that are still acquiring. */
  private final Set<Hold> acquiring = ConcurrentHashMap.newKeySet();

  private final AtomicBoolean closing = new AtomicBoolean();

  FencepostClient(ClientOptions options, List<String> endpoints, Channels channels) {
    holderStart = options.holder == null ? Identities.process() : options.holder;
    settings = "endpoints=%s, holder=%s, %s".formatted(endpoints, holderStart, options.describe());
    calls = new Calls(options, endpoints, channels);
    cleanup = new Cleanup(calls, options.failedCleanupMax);
    renewer = new Renewer(calls, cleanup);
    try {
      calls.threads.startReserve();
      renewer.start();
      if (calls.events != null) {
        calls.events.start();
      }
    } catch (RuntimeException | Error e) {
      renewer.close();
      calls.close();
      throw e;
    }
  }

  /** Creates a client, which contacts the cluster at its first call. */
  public static FencepostClient create(ClientOptions options) {
    required("options", options);
    return Versions.load(
        () -> new FencepostClient(options, options.endpoints, NetworkChannels.create(options)));
  }

  /**
   * Creates a client from the FENCEPOST_* variables. Without them, it uses {@code fencepost dev}.
   */
  public static FencepostClient fromEnv() {
    return create(ClientOptions.fromEnv());
  }

  /** Acquires a lock if it is free. */
  public Lease hold(String resource) throws NotAcquiredException, InterruptedException {
    return hold(resource, HoldOptions.defaults());
  }

  /** Acquires a lock, and waits in its queue for up to the given time. */
  public Lease hold(String resource, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return hold(resource, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires a lock. Locks are not reentrant: each call is a new holder.
   *
   * @throws NotAcquiredException if another holder has the lock until the wait ends
   * @throws CallFailedException also if the wait ends during an outage, or a shared lock of this
   *     name is in use
   * @throws InvalidArgumentException if the options have {@linkplain HoldOptions#withAtLeast a
   *     minimum}, but do not say how a failure is treated
   * @throws InterruptedException on an interrupt; the client withdraws the request
   */
  public Lease hold(String resource, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    return holdOne(resource, options, null);
  }

  /**
   * Acquires a lock, runs the block on this thread, and closes the lease. A {@linkplain
   * HoldOptions#withAtLeast minimum hold} stays if this method returns. If it throws, the lock is
   * released, so that a retry can run.
   *
   * <p>What the block throws reaches the caller unchanged, except for the refusal of another hold.
   * It takes precedence over a loss of the lease, which is added as a suppressed exception.
   *
   * @throws NotAcquiredException if another holder has the lock; the block has not run
   * @throws NestedHoldException if the block throws the refusal of another hold
   * @throws LeaseLostException if the block returns, but the lease was lost, revoked or taken over
   * @throws InterruptedException also if the block returns while its thread is interrupted, because
   *     it may have stopped early
   */
  public <E extends Exception> void hold(
      String resource, HoldOptions options, LockedBlock<Lease, E> block)
      throws E, NotAcquiredException, InterruptedException {
    holdCall(resource, options, withoutResult(block));
  }

  /** Like {@link #hold(String, HoldOptions, LockedBlock)}, and returns the block's result. */
  public <T, E extends Exception> T holdCall(
      String resource, HoldOptions options, LockedCall<Lease, T, E> block)
      throws E, NotAcquiredException, InterruptedException {
    return BlockRunner.LEASE.call(options, own -> hold(resource, own), block);
  }

  private Lease holdOne(String resource, HoldOptions options, Candidate candidate)
      throws NotAcquiredException, InterruptedException {
    Sequencer.checkResource(resource);
    return acquire(
        resource,
        options,
        () -> newHolder(options),
        hold -> {
          hold.candidate = candidate;
          return begin(hold, new Acquisition(hold, resource, options).run(), options);
        });
  }

  private static Lease begin(Hold hold, Lease lease, HoldOptions options) {
    hold.emitAcquired(lease);
    // Counting from the request lets a TTL that equals the maximum do without renewals.
    hold.begin(List.of(lease), options, lease.renewedAt());
    return lease;
  }

  /** Resumes a ticket with the default options. */
  public Lease resume(String ticket) throws TicketRefusedException, InterruptedException {
    return resume(ticket, HoldOptions.defaults());
  }

  /**
   * Takes over the lock of a ticket from {@link Lease#detach}, with a higher token. Of all calls
   * for one ticket, at most one succeeds. With access control, the same caller must have detached
   * it.
   *
   * @throws TicketRefusedException if the ticket was used, released or revoked, or has expired
   * @throws InvalidArgumentException if the ticket is damaged or from another issuer, or the
   *     options have a wait or an owner
   * @throws InterruptedException on an interrupt; the ticket may then be used up
   */
  public Lease resume(String ticket, HoldOptions options)
      throws TicketRefusedException, InterruptedException {
    Ticket parsed = Ticket.parse(ticket);
    if (required("options", options).waitMs > 0) {
      throw new InvalidArgumentException("wait", "must be 0, because a resume never waits");
    }
    if (options.owner != null) {
      throw new InvalidArgumentException(
          "owner", "must not be set, because a ticket keeps its owner");
    }
    String resource = parsed.resource();
    return acquire(
        resource,
        options,
        parsed::holder,
        hold -> begin(hold, new Acquisition(hold, resource, options).resume(parsed), options));
  }

  /** Like {@link #hold(String, HoldOptions, LockedBlock)}, for the lock of a ticket. */
  public <E extends Exception> void resume(
      String ticket, HoldOptions options, LockedBlock<Lease, E> block)
      throws E, TicketRefusedException, InterruptedException {
    resumeCall(ticket, options, withoutResult(block));
  }

  /** Like {@link #resume(String, HoldOptions, LockedBlock)}, and returns the block's result. */
  public <T, E extends Exception> T resumeCall(
      String ticket, HoldOptions options, LockedCall<Lease, T, E> block)
      throws E, TicketRefusedException, InterruptedException {
    return BlockRunner.LEASE.call(options, own -> resume(ticket, own), block);
  }

  /**
   * Gives up a ticket, and frees its lock. Returns true if this call or an earlier one has released
   * it, and false if it has ended in another way. It never affects a lease that has resumed it.
   *
   * @throws InvalidArgumentException if the ticket is damaged or from another issuer
   */
  public boolean releaseTicket(String ticket) throws InterruptedException {
    Ticket parsed = Ticket.parse(ticket);
    return callForTicket(Rpc.RELEASE, () -> parsed.toRelease(calls.cluster)).hasReleased();
  }

  /**
   * Keeps a ticket valid for the time that {@link Lease#detach} was given, counted from now. The
   * ticket stays the same, so this is safe to repeat. A failure or an interrupt releases nothing.
   *
   * @throws TicketRefusedException if the ticket was used, released or revoked, or has expired
   * @throws InvalidArgumentException if the ticket is damaged or from another issuer
   */
  public void renewTicket(String ticket) throws TicketRefusedException, InterruptedException {
    Ticket parsed = Ticket.parse(ticket);
    RenewOutcome outcome =
        Renewer.outcome(callForTicket(Rpc.RENEW, () -> parsed.toRenew(calls.cluster)), 0);
    if (!outcome.hasRenewed()) {
      throw TicketRefusedException.of(parsed.resource(), outcome.getEnded().getHow());
    }
  }

  private <Q, R> R callForTicket(Rpc<Q, R> rpc, Supplier<Q> request) throws InterruptedException {
    var call = new Call<>(rpc, request, Deadline.after(calls.timeoutMs));
    call.needsVerifiedCluster = true;
    return calls.run(call).response();
  }

  /**
   * Returns the ticket of a lock if this {@linkplain HoldOptions#withOwner owner} has it. For a
   * semaphore, name the slot.
   *
   * <p>Use it for recovery, renewal and release. It also finds the lock of a running worker, and
   * resuming that ticket evicts the worker. Use a new owner for each job, because a repeated
   * release would free a later hold of the same owner.
   */
  public Optional<String> ticketOf(String resource, String owner) throws InterruptedException {
    Sequencer.checkResource(resource);
    Identities.checkOwner(owner);
    InspectResponse state = calls.inspect(resource, Deadline.after(calls.timeoutMs));
    return Ticket.of(resource, owner, state).map(Ticket::toJson);
  }

  /** Acquires a slot of a semaphore if one is free. */
  public Lease holdSlot(String resource, int slots)
      throws NotAcquiredException, InterruptedException {
    return holdSlot(resource, slots, HoldOptions.defaults());
  }

  /** Acquires a slot of a semaphore, and waits for up to the given time. */
  public Lease holdSlot(String resource, int slots, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return holdSlot(resource, slots, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires a slot of a semaphore, which at most {@code slots} holders (1 to 64) have at once.
   * Waiters are served in order, but a caller can pass them while there is a free slot for each.
   *
   * <p>The lease is that of the slot, such as {@code reports/slots/0} for the resource {@code
   * reports}, whose name has at most 148 characters. A token fences only the earlier holders of its
   * slot, so each slot needs its own mark in a guard.
   *
   * @throws NotAcquiredException if no slot is free until the wait ends
   * @throws InterruptedException on an interrupt; the client withdraws the request
   */
  public Lease holdSlot(String resource, int slots, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    SlotSearch.check(resource, slots);
    return acquire(
        resource,
        options,
        () -> newHolder(options),
        hold -> new SlotSearch(hold, slotCallers, resource, slots, options).run());
  }

  /** Like {@link #hold(String, HoldOptions, LockedBlock)}, for a slot of a semaphore. */
  public <E extends Exception> void holdSlot(
      String resource, int slots, HoldOptions options, LockedBlock<Lease, E> block)
      throws E, NotAcquiredException, InterruptedException {
    holdSlotCall(resource, slots, options, withoutResult(block));
  }

  /**
   * Like {@link #holdSlot(String, int, HoldOptions, LockedBlock)}, and returns the block's result.
   */
  public <T, E extends Exception> T holdSlotCall(
      String resource, int slots, HoldOptions options, LockedCall<Lease, T, E> block)
      throws E, NotAcquiredException, InterruptedException {
    return BlockRunner.LEASE.call(options, own -> holdSlot(resource, slots, own), block);
  }

  /** Acquires the locks of several resources if all are free. */
  public LeaseGroup holdAll(Collection<String> resources)
      throws NotAcquiredException, InterruptedException {
    return holdAll(resources, HoldOptions.defaults());
  }

  /** Acquires the locks of several resources, and waits for up to the given time in all. */
  public LeaseGroup holdAll(Collection<String> resources, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return holdAll(resources, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires the locks of 1 to 64 resources. It ignores duplicates, and waits for the locks in
   * sorted order, so that two calls cannot deadlock. They share one wait, during which the earlier
   * locks are held. If it fails, it releases them all.
   *
   * <p>With a wait, free locks take two round trips in all, and their tokens may be in any order.
   *
   * @throws NotAcquiredException if one lock is not free in time, or is lost during the call
   */
  public LeaseGroup holdAll(Collection<String> resources, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    List<String> sorted = GroupAcquisition.sorted(resources);
    return acquire(
        sorted.get(0),
        options,
        () -> newHolder(options),
        hold -> new GroupAcquisition(hold, sorted, options).run());
  }

  /** Like {@link #hold(String, HoldOptions, LockedBlock)}, for several resources. */
  public <E extends Exception> void holdAll(
      Collection<String> resources, HoldOptions options, LockedBlock<LeaseGroup, E> block)
      throws E, NotAcquiredException, InterruptedException {
    holdAllCall(resources, options, withoutResult(block));
  }

  /**
   * Like {@link #holdAll(Collection, HoldOptions, LockedBlock)}, and returns the block's result.
   */
  public <T, E extends Exception> T holdAllCall(
      Collection<String> resources, HoldOptions options, LockedCall<LeaseGroup, T, E> block)
      throws E, NotAcquiredException, InterruptedException {
    return BlockRunner.GROUP.call(options, own -> holdAll(resources, own), block);
  }

  /** Acquires the shared side of a shared lock, without a wait. */
  public Lease holdShared(String name) throws NotAcquiredException, InterruptedException {
    return holdShared(name, HoldOptions.defaults());
  }

  /** Acquires the shared side of a shared lock, and waits for up to the given time. */
  public Lease holdShared(String name, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return holdShared(name, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires the shared side of a shared lock. Up to 256 such holders work together, but never
   * beside an {@linkplain #holdExclusive(String, HoldOptions) exclusive one}. The name has at most
   * 149 characters. While the lock is in use, the cluster refuses a plain {@link #hold} of its
   * name. While such a plain lock is held, both sides retry for their wait and timeout, and then
   * throw a temporary {@link CallFailedException}.
   *
   * <p>The lease is that of a slot, such as {@code catalog/shared/7}, and cannot be detached. Only
   * a fenced transaction refuses the stale holders of both sides.
   *
   * <p>Do not nest shared holds of one name. If an exclusive caller arrives between them, it and
   * the inner hold block each other until a wait ends.
   *
   * @throws NotAcquiredException if an earlier exclusive caller remains, or no slot is free, until
   *     the wait ends
   * @throws LeaseLostException if the grant is lost during the wait; after an expiry, the hold
   *     starts again while it has time left
   * @throws InvalidArgumentException if the options have an owner or a minimum hold
   */
  public Lease holdShared(String name, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    return holdSide(name, Side.SHARED, options);
  }

  /** Acquires the exclusive side of a shared lock, without a wait. */
  public ExclusiveLease holdExclusive(String name)
      throws NotAcquiredException, InterruptedException {
    return holdExclusive(name, HoldOptions.defaults());
  }

  /** Acquires the exclusive side of a shared lock, and waits for up to the given time. */
  public ExclusiveLease holdExclusive(String name, Duration wait)
      throws NotAcquiredException, InterruptedException {
    return holdExclusive(name, HoldOptions.defaults().withWait(wait));
  }

  /**
   * Acquires the exclusive side of a shared lock, whose holder works alone. It waits for the
   * earlier {@linkplain #holdShared(String, HoldOptions) shared holders}, and later ones wait for
   * it once it is the first exclusive caller. A shared hold cannot be upgraded: close it first.
   *
   * <p>A database admits a stale shared holder until this one has committed a fenced transaction.
   * So commit one before you start a tool that does not use the guard.
   *
   * <p>Do not set a minimum hold: it blocks both sides for that time, even if the caller is killed
   * during its wait. Put it on a separate plain lock, and take the exclusive side inside that.
   *
   * @throws NotAcquiredException if an earlier holder of either side remains until the wait ends
   * @throws LeaseLostException if the grant is lost during the wait, as for a shared hold
   * @throws InvalidArgumentException if the options have an owner
   */
  public ExclusiveLease holdExclusive(String name, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    return new ExclusiveLease(name, holdSide(name, Side.EXCLUSIVE, options));
  }

  /** Like {@link #hold(String, HoldOptions, LockedBlock)}, for the exclusive side. */
  public <E extends Exception> void holdExclusive(
      String name, HoldOptions options, LockedBlock<ExclusiveLease, E> block)
      throws E, NotAcquiredException, InterruptedException {
    holdExclusiveCall(name, options, withoutResult(block));
  }

  /**
   * Like {@link #holdExclusive(String, HoldOptions, LockedBlock)}, and returns the block's result.
   */
  public <T, E extends Exception> T holdExclusiveCall(
      String name, HoldOptions options, LockedCall<ExclusiveLease, T, E> block)
      throws E, NotAcquiredException, InterruptedException {
    return BlockRunner.EXCLUSIVE.call(options, own -> holdExclusive(name, own), block);
  }

  private Lease holdSide(String name, Side side, HoldOptions options)
      throws NotAcquiredException, InterruptedException {
    SharedLockAcquisition.check(name, side, required("options", options));
    return acquire(
        name,
        options,
        () -> newHolder(options),
        hold -> new SharedLockAcquisition(hold, name, side, options).run());
  }

  private interface Acquirer<T, E extends Exception> {
    T run(Hold hold) throws E, InterruptedException;

    default T runOrReportOutage(Hold hold) throws E, InterruptedException {
      try {
        return run(hold);
      } catch (Exception e) {
        if (e instanceof NotAcquiredException refusal) {
          hold.checkNoOutage(refusal);
        }
        throw e;
      }
    }
  }

  private String newHolder(HoldOptions options) {
    return Identities.holder(options.owner == null ? holderStart : options.owner);
  }

  /**
   * Runs a hold, and reports its outcome. Closing the client waits for it. An election starts again
   * after the longest wait of the protocol, and after an outage.
   */
  private <T, E extends Exception> T acquire(
      String first, HoldOptions options, Supplier<String> holder, Acquirer<T, E> acquirer)
      throws E, InterruptedException {
    required("options", options).check();
    long startNanos = calls.events == null ? 0 : System.nanoTime();
    while (true) {
      var hold = new Hold(calls, renewer, cleanup, holder.get(), options, startNanos);
      hold.wanted = first;
      acquiring.add(hold);
      try {
        return acquirer.runOrReportOutage(hold);
      } catch (Exception | Error e) {
        hold.abandon(e);
        if (hold.candidate == null || !continuesElection(e)) {
          hold.emitNotAcquired(e);
          throw e;
        }
      } finally {
        acquiring.remove(hold);
        hold.done.countDown();
      }
    }
  }

  private static boolean continuesElection(Throwable outcome) {
    return outcome instanceof NotAcquiredException
        || (outcome instanceof CallFailedException failure && failure.isRetryable());
  }

  /**
   * Waits to become the leader, without a time limit and through outages. Closing the lease
   * resigns. During an outage, the listener gets NOT_ACQUIRED after each timeout.
   */
  public Lease elect(String resource) throws InterruptedException {
    return elect(resource, HoldOptions.defaults());
  }

  /**
   * Like {@link #elect(String)}, with options. It ignores their wait, so that you can share them
   * with other holds.
   */
  public Lease elect(String resource, HoldOptions options) throws InterruptedException {
    required("options", options);
    Thread caller = Thread.currentThread();
    if (renewer
        .findHeld(lease -> lease.caller == caller && lease.resource().equals(resource))
        .isPresent()) {
      calls.warnings.add("an election waits, but " + NotAcquiredException.alreadyHolds(resource));
    }
    var candidate = new Candidate(calls, resource, options.timeoutOr(calls.timeoutMs));
    calls.candidates.add(candidate);
    try {
      return holdOne(resource, options.withWait(Duration.ofMillis(Limits.DAY_MS)), candidate);
    } catch (NotAcquiredException e) {
      throw new AssertionError("an election has no time limit", e);
    } finally {
      calls.candidates.remove(candidate);
    }
  }

  /** Like {@link #hold(String, HoldOptions, LockedBlock)}, for one term as the leader. */
  public <E extends Exception> void elect(
      String resource, HoldOptions options, LockedBlock<Lease, E> block)
      throws E, InterruptedException {
    electCall(resource, options, withoutResult(block));
  }

  /** Like {@link #elect(String, HoldOptions, LockedBlock)}, and returns the block's result. */
  public <T, E extends Exception> T electCall(
      String resource, HoldOptions options, LockedCall<Lease, T, E> block)
      throws E, InterruptedException {
    return BlockRunner.LEASE.call(options, own -> elect(resource, own), block);
  }

  /** Returns who holds a resource, and how many wait for it. */
  public LockState inspect(String resource) throws InterruptedException {
    Sequencer.checkResource(resource);
    return new LockState(calls.inspect(resource, Deadline.after(calls.timeoutMs)));
  }

  /**
   * Returns the held locks whose resources begin with the prefix, in the order of their UTF-8
   * bytes. The prefix has at most 160 characters, and an empty one matches all resources.
   *
   * <p>The stream reads a page when it needs one, with the client's timeout, so its operations
   * throw the exceptions of a call. After an interrupt, that is a {@link CallFailedException} with
   * the code CANCELLED, and the interrupt status stays set. There is nothing to close.
   *
   * <p>Several pages are no snapshot. The stream has each lock that is held throughout, but may
   * miss one that is granted meanwhile.
   */
  public Stream<LiveGrant> list(String prefix) {
    return StreamSupport.stream(new LiveGrants(calls, prefix), false);
  }

  /** Follows the holder of a resource, for example the leader of an election. It makes no call. */
  public Holders holders(String resource) {
    Sequencer.checkResource(resource);
    return new Holders(calls, resource);
  }

  /**
   * Raises the marks of the tokens in the cluster's guard register, one after the other. Use it
   * before an effect that cannot check a token, and do not continue after any exception. Unlike
   * with a guard at the resource, a newer holder can act between this call and your effect.
   *
   * @throws fencepost.guard.StaleTokenException if a newer holder was admitted
   * @throws fencepost.guard.ForeignTokenException if the cluster has another issuer
   * @throws CallFailedException also if the cluster has never issued so high a token
   * @throws InvalidArgumentException for an {@link ExclusiveLease}, which needs a fenced
   *     transaction
   */
  public void admit(FencingTokens tokens) throws InterruptedException {
    new GuardRegister(calls, false).admit(tokens);
  }

  /**
   * Like {@link #admit}, but a token is stale after its first use. If a response is lost, it fails
   * with {@link FencepostException#canHaveHadEffect}: the token may be used up.
   */
  public void admitOnce(FencingTokens tokens) throws InterruptedException {
    new GuardRegister(calls, true).admit(tokens);
  }

  /**
   * Replaces the listener by the result of the function, which gets the present one. It is for
   * frameworks that observe a client that they did not create; call it before the first hold.
   */
  public synchronized void wrapListener(UnaryOperator<Listener> wrap) {
    calls.wrapListener(required("wrap", wrap));
  }

  /**
   * Begins a shutdown that lets running work finish for up to the timeout, without asking it to
   * stop. It does not block. In a shutdown hook, call {@code beginShutdown(timeout).close()}.
   */
  public GracefulShutdown beginShutdown(Duration timeout) {
    long timeoutMs = Limits.check("timeout", timeout, 0, Limits.FOREVER_MS);
    return new GracefulShutdown(this, calls, Deadline.after(timeoutMs));
  }

  /** Returns the settings, without secrets. */
  @Override
  public String toString() {
    return "FencepostClient[" + settings + "]";
  }

  /**
   * Withdraws all waiting holds, and reports all open leases as lost, so that their work stops. It
   * keeps renewing them, and waits for up to the client's timeout until they are closed. A lease
   * that is still open then is not released: it expires, with a warning. This method does not wait
   * for a lease that the current thread has acquired. That lease is still renewed, and it is
   * released if you close it within the timeout.
   *
   * <p>The wait lasts longer while the cluster completes releases, so a thread has time to close
   * thousands of leases in turn. It then waits for the remaining releases until the cluster has
   * completed none for one timeout, and warns about the resources that may still be locked. A
   * listener gets one more second for its events. An interrupt ends none of these waits.
   */
  @Override
  public void close() {
    Thread caller = Thread.currentThread();
    if (closing.getAndSet(true) && renewer.hasWork(lease -> lease.caller == caller)) {
      return; // The first call waits for this thread.
    }
    calls.beginClosing();
    renewer.stop();
    Deadline workEnd = Deadline.after(calls.timeoutMs);
    Deadline end = Deadline.after(Math.max(calls.timeoutMs, Cleanup.BRIEF_WAIT_MS));
    for (Hold hold : List.copyOf(acquiring)) {
      Threads.uninterruptibly(() -> hold.done.await(end.remainingMs(), MILLISECONDS));
    }
    BooleanSupplier isTimeUp = () -> workEnd.hasPassed() && !cleanup.isAdvancing();
    Threads.await(
        () -> isTimeUp.getAsBoolean() || !renewer.hasWork(lease -> lease.caller != caller));
    if (isTimeUp.getAsBoolean()
        || !renewer.hasWork(lease -> lease.caller == caller)
        || calls.threads.tryStartWaiter(() -> shutDown(isTimeUp)) == null) {
      shutDown(() -> true);
      return;
    }
    // The caller may end the process next.
    cleanup.drain();
    if (calls.events != null) {
      calls.events.flush();
    }
    calls.warnings.flush();
  }

  /** Waits for the open leases until the time is up, leaves the rest to expire, and disconnects. */
  private void shutDown(BooleanSupplier isTimeUp) {
    Threads.await(() -> renewer.stopIfIdleOr(isTimeUp.getAsBoolean()));
    synchronized (this) {
      cleanup.close();
      calls.close();
      renewer.close();
    }
    if (calls.events != null) {
      calls.events.close(); // outside the monitor, because the listener may call this method
    }
    calls.warnings.flush();
  }
}

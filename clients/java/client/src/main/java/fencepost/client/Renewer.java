package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Predicate;

/**
 * Renews the leases of a client, and notices when they end.
 *
 * <p>One timer thread reads the clock and waits for no call, so a node that hangs cannot delay the
 * notice of a loss. Each batch of renewals runs on a pool thread.
 *
 * <p>The timer also drives the calls and the cleanup queue. Each tick derives its work from the
 * current state, so after an OutOfMemoryError, the next one does what is left.
 */
final class Renewer {
  /** Timers do not count a suspend, so the thread reads the clock at least this often. */
  static final long TICK_MS = 100;

  /** When to look again at a renewal or a notice that may not have found a thread. */
  private static final long RETRY_MS = 20;

  static final int RENEW_ITEMS_MAX = 400;

  /** The callbacks of {@link Lease#onRunningOut} that have not run yet. */
  final Set<Notice> notices = ConcurrentHashMap.newKeySet();

  private final Calls calls;
  private final Cleanup cleanup;
  private final Set<Lease> leases = ConcurrentHashMap.newKeySet();

  /** The tokens that a {@link MemoryCluster} has revoked before their leases arrived here. */
  private final Set<Long> revoked = new HashSet<>();

  private final Thread timer = Threads.daemon("fencepost-timer", this::run);
  private Deadline nextTick = Deadline.after(0);
  private boolean stopped;
  private volatile boolean closed;
  private volatile boolean isWoken;

  Renewer(Calls calls, Cleanup cleanup) {
    this.calls = calls;
    this.cleanup = cleanup;
  }

  void start() {
    calls.window.wakeTimer = () -> LockSupport.unpark(timer);
    timer.start();
  }

  static long attemptMs(long ttlMs) {
    return Math.min(Calls.ATTEMPT_MS, ttlMs / 6);
  }

  /** Returns an outcome of a response. A missing one counts as an unknown grant. */
  static RenewOutcome outcome(RenewResponse response, int index) {
    return index < response.getOutcomesCount()
        ? response.getOutcomes(index)
        : RenewOutcome.getDefaultInstance();
  }

  synchronized void add(Lease lease) {
    if (stopped) {
      throw new ClientClosedException();
    }
    leases.add(lease);
    if (revoked.remove(lease.token())) {
      lease.lose(Loss.REVOKED);
    }
    if (lease.untilRenewalMs() < TICK_MS) {
      wake();
    }
  }

  /** Ends the lease with this token now, instead of at its next renewal. */
  synchronized void revoke(long token) {
    leases.stream()
        .filter(lease -> lease.token() == token)
        .findAny()
        .ifPresentOrElse(lease -> lease.lose(Loss.REVOKED), () -> revoked.add(token));
  }

  void remove(Lease lease) {
    leases.remove(lease);
  }

  void wake() {
    isWoken = true;
    LockSupport.unpark(timer);
  }

  boolean tryCallback(Runnable callback) {
    return calls.threads.tryCallback(callback);
  }

  /** Asks all holders to stop, and refuses new leases. The renewals continue. */
  synchronized void stop() {
    stopped = true;
    leases.forEach(Lease::askToStop);
    wake();
  }

  Optional<Lease> findHeld(Predicate<Lease> matches) {
    return leases.stream().filter(matches).filter(Lease::isHeld).findAny();
  }

  boolean hasWork(Predicate<Lease> matches) {
    return leases.stream().filter(matches).anyMatch(Lease::isInUse);
  }

  /**
   * Unless it is too early, refuses new leases and forgets the open ones, so that closing the
   * client does not release them.
   */
  synchronized boolean stopIfIdleOr(boolean isTimeUp) {
    if (!isTimeUp && hasWork(any -> true)) {
      return false;
    }
    stopped = true;
    leases.forEach(Lease::abandon);
    return true;
  }

  /** Ends the timer once it has notified all holders. */
  void close() {
    closed = true;
    wake();
  }

  private void run() {
    while (!closed || !leases.isEmpty() || !notices.isEmpty()) {
      isWoken = false;
      long sleepMs = TICK_MS;
      try {
        sleepMs = Math.min(tickLeases(), tickNotices());
      } catch (RuntimeException | Error e) {
        // A report would need memory too. A lease that is not renewed in time is reported as lost.
      }
      try {
        if (nextTick.hasPassed()) {
          nextTick = Deadline.after(TICK_MS / 2);
          if (!leases.isEmpty()) {
            calls.members.noteUse();
          }
          cleanup.tick();
          calls.tick();
        }
      } catch (RuntimeException | Error e) {
        // The next tick tries again.
      }
      calls.stalls.noteSleep(sleepMs);
      sleep(Math.max(sleepMs, 1));
    }
  }

  /** Drives only the window meanwhile. It needs more ticks than many leases could afford. */
  private void sleep(long ms) {
    long endNanos = System.nanoTime() + MILLISECONDS.toNanos(ms);
    do {
      long pauseMs = TICK_MS;
      try {
        pauseMs = calls.tickWindow();
      } catch (RuntimeException | Error e) {
        // The next tick tries again.
      }
      Thread.interrupted(); // An interrupt by the application would end each sleep.
      LockSupport.parkNanos(Math.min(MILLISECONDS.toNanos(pauseMs), endNanos - System.nanoTime()));
    } while (!isWoken && endNanos - System.nanoTime() > 0);
  }

  /** Returns the time until the next event. */
  private long tickLeases() {
    long sleepMs = TICK_MS;
    boolean due = false;
    for (Lease lease : leases) {
      long untilMs = lease.tick();
      due |= untilMs <= 0;
      sleepMs = Math.min(sleepMs, untilMs <= 0 ? RETRY_MS : untilMs);
    }
    if (due) {
      startRenewals();
    }
    return sleepMs;
  }

  /** Returns the time until the next notice. */
  private long tickNotices() {
    long sleepMs = TICK_MS;
    for (Notice notice : notices) {
      long untilMs = notice.tick();
      sleepMs = Math.min(sleepMs, untilMs <= 0 ? RETRY_MS : untilMs);
    }
    return sleepMs;
  }

  /** Also renews the leases that are nearly due, so that many leases form few batches. */
  private void startRenewals() {
    List<Lease> due =
        leases.stream().filter(lease -> lease.untilRenewalMs() <= lease.ttlMs / 12).toList();
    for (int from = 0; from < due.size(); from += RENEW_ITEMS_MAX) {
      start(due.subList(from, Math.min(from + RENEW_ITEMS_MAX, due.size())));
    }
  }

  private void start(List<Lease> leasesDue) {
    var batch = new ArrayList<>(leasesDue);
    Runnable task = () -> renew(batch);
    setRenewing(batch, true);
    if (!calls.threads.tryWork(task)) {
      setRenewing(batch, false);
    }
  }

  /** Needs no memory. A lease that stays marked would never be renewed again. */
  private static void setRenewing(List<Lease> batch, boolean renewing) {
    for (int i = 0; i < batch.size(); i++) {
      batch.get(i).renewing = renewing;
    }
  }

  /** Tries until a node answers or all leases of the batch have ended. */
  private void renew(List<Lease> batch) {
    try {
      renewOrSplit(batch);
      setRenewing(batch, false);
      wake();
    } catch (InterruptedException | RuntimeException | Error e) {
      // The timer reports each lease that has ended, and renews any other again.
      setRenewing(batch, false);
    }
  }

  private void renewOrSplit(List<Lease> batch) throws InterruptedException {
    var ttls = batch.stream().mapToLong(lease -> lease.ttlMs).summaryStatistics();
    var call = new Call<>(Rpc.RENEW, () -> request(batch), Deadline.after(ttls.getMax()));
    call.outlastsClosing = true;
    call.retry =
        failure -> {
          batch.forEach(lease -> lease.renewalFailed(failure, call.attemptStartNanos));
          return !isDeniedInPart(failure, batch);
        };
    try {
      var reply = calls.run(call.urgent(Lane.RENEWAL, attemptMs(ttls.getMin())));
      for (int i = 0; i < batch.size(); i++) {
        batch.get(i).renewed(outcome(reply.response(), i), reply.sent());
      }
    } catch (CallFailedException failure) {
      if (!isDeniedInPart(failure, batch)) {
        throw failure;
      }
      int half = batch.size() / 2;
      start(batch.subList(0, half));
      start(batch.subList(half, batch.size()));
      batch.clear();
    }
  }

  /** Returns whether a withdrawn permission for one resource may have failed the others. */
  private static boolean isDeniedInPart(CallFailedException failure, List<Lease> batch) {
    return failure.code() == Status.Code.PERMISSION_DENIED && batch.size() > 1;
  }

  /** Removes ended leases from the batch: a renewal would keep their resources locked. */
  private static RenewRequest request(List<Lease> batch) {
    batch.removeIf(lease -> !lease.isRenewed());
    if (batch.isEmpty()) {
      throw new CancellationException();
    }
    return RenewRequest.newBuilder()
        .addAllItems(batch.stream().map(lease -> lease.grant).toList())
        .build();
  }
}

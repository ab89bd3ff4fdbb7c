package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.grpc.Status;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.EnumMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CountDownLatch;

/**
 * A congestion window, as in TCP. It keeps the calls that a cluster cannot serve yet in the client,
 * where they cost the nodes nothing, cannot time out, and delay no renewal. Their retries would
 * otherwise keep the cluster overloaded after the cause has gone.
 *
 * <p>It is open until a node fails or reports congestion, so that it costs a healthy cluster no
 * round trip. Then it can double or halve in one round trip, and it opens again once no call waits.
 */
final class Window {
  /**
   * How many attempts of new work may be in progress at a near cluster, and how many of cleanup.
   * That fills the batches of a node, which still answers a renewal behind them in time.
   */
  static final int NEAR_LIMIT = 128;

  static final int FAR_LIMIT = 1_024;
  static final int SIZE_MIN = 4;
  static final int OPEN = Integer.MAX_VALUE;

  private static final long NEAR_LATENCY_MS = 10;

  /** How much longer than the fastest one a call may take at a congested node. */
  private static final long QUEUEING_DELAY_MAX_MS = 500;

  /** How long a failed attempt keeps its room, so that quick failures cause few retries. */
  private static final long FAILURE_PAUSE_MS = 100;

  /** How long a client without calls keeps a small window. */
  private static final long FAILURE_MEMORY_MS = 10_000;

  private static final long PERSIST_MS = 1_000;

  /** The lanes that can wait, in the order of their admission. */
  private static final Lane[] QUEUED = {Lane.CLEANUP, Lane.BEGUN, Lane.NEW};

  /** Asks for an early {@link #tick}, because calls have begun to wait. */
  volatile Runnable wakeTimer = () -> {};

  private final Map<Lane, Set<Permit>> queues = new EnumMap<>(Lane.class);

  /** The permits of failed attempts that still take room, oldest first. */
  private final Queue<Permit> pausing = new ArrayDeque<>();

  /** For each lane, the permits of this generation that are in use. */
  private final int[] permits = new int[Lane.values().length];

  private double size = OPEN;

  /** Counts the collapses. */
  private int generation;

  /** Of the attempts that were completed without congestion. It is 0 before the first. */
  private long fastestMs;

  private volatile int queued;
  private volatile long progressNanos = System.nanoTime();
  private long admittedNanos = System.nanoTime();
  private boolean hasCompleted;
  private boolean closing;

  /** Null once a tick has found no call waiting. */
  private Deadline nextPersist;

  /** That of the last attempt. Null if an attempt has completed since. */
  private volatile CallFailedException failure;

  /**
   * The right to one attempt. It leaves the window only once, so the result of a waiter that the
   * node has accepted earlier changes nothing.
   */
  final class Permit {
    final Lane lane;

    /** By how much the wait for this permit has postponed the deadline. */
    long postponedMs;

    /** The first attempts of a client load classes, which would look like a long distance. */
    private boolean showsDistance;

    private int admittedGeneration;
    private long failedNanos;
    private volatile boolean hasLeft;

    /** Null unless it had to wait. */
    private CountDownLatch admitted;

    private Permit(Lane lane) {
      this.lane = lane;
    }

    boolean hasLeft() {
      return hasLeft;
    }

    /** Ends an attempt that the node has completed, or accepted, after this time. */
    void complete(long tookMs, boolean isCongested) {
      synchronized (Window.this) {
        if (!hasLeft) {
          noteCompletion(this, tookMs, isCongested);
          free();
        }
      }
    }

    /** Ends an attempt that has failed after this time, at a node that completes no other calls. */
    void fail(long tookMs, CallFailedException cause) {
      boolean isUnavailable = cause.code() == Status.Code.UNAVAILABLE && !cause.isRecall();
      if (!isUnavailable && !cause.isTimeout() && !cause.isOverload()) {
        free();
        return;
      }
      synchronized (Window.this) {
        if (!hasLeft) {
          failedNanos = System.nanoTime();
          pausing.add(this);
          hasLeft = true;
          noteFailure(this, tookMs, cause);
          admitQueued();
        }
      }
    }

    /** Ends an attempt that says nothing about the cluster. */
    void free() {
      synchronized (Window.this) {
        if (!hasLeft) {
          hasLeft = true;
          vacate(this);
        }
      }
    }
  }

  Window() {
    for (Lane lane : QUEUED) {
      queues.put(lane, new LinkedHashSet<>());
    }
  }

  /**
   * Waits for a permit, and postpones the deadline for as long as the attempts ahead make progress.
   * If the deadline comes first, or {@code latest} unless it is null, it throws the reason.
   */
  Permit enter(Lane lane, Deadline deadline, Deadline latest) throws InterruptedException {
    if (latest != null && latest.hasPassed()) {
      throw Objects.requireNonNullElseGet(failure, CallFailedException::tooLate);
    }
    var permit = new Permit(lane);
    if (!admitOrQueue(permit)) {
      try {
        await(permit, deadline, latest);
      } catch (InterruptedException | RuntimeException | Error e) {
        withdraw(permit);
        throw e;
      }
    }
    return permit;
  }

  private synchronized boolean admitOrQueue(Permit permit) {
    endPauses();
    if (size < OPEN && msSince(admittedNanos) >= FAILURE_MEMORY_MS) {
      failure = null;
      open();
    }
    if (hasRoom(permit.lane)) { // Then no call waits in this lane.
      admit(permit);
      return true;
    }
    if (nextPersist == null) {
      nextPersist = Deadline.after(PERSIST_MS);
      wakeTimer.run();
    }
    permit.admitted = new CountDownLatch(1);
    queues.get(permit.lane).add(permit);
    queued++;
    return false;
  }

  private void await(Permit permit, Deadline deadline, Deadline latest)
      throws InterruptedException {
    long queuedNanos = System.nanoTime();
    while (true) {
      long leftMs =
          Math.min(deadline.remainingMs(), (latest == null ? deadline : latest).remainingMs());
      boolean isAdmitted = permit.admitted.await(leftMs, MILLISECONDS);
      long progressMs = NANOSECONDS.toMillis(progressNanos - queuedNanos);
      if (progressMs > permit.postponedMs) {
        deadline.postpone(progressMs - permit.postponedMs);
        permit.postponedMs = progressMs;
      }
      if (latest != null && latest.hasPassed()) {
        throw failure == null && progressMs > 0 ? CallFailedException.tooLate() : lastFailure();
      }
      if (isAdmitted) {
        return;
      }
      if (deadline.hasPassed()) {
        throw lastFailure();
      }
    }
  }

  private synchronized CallFailedException lastFailure() {
    return failure != null
        ? failure
        : new CallFailedException(
            Status.DEADLINE_EXCEEDED, "no node has answered the earlier calls of this client");
  }

  /** Ends a wait, although the permit may have been admitted a moment ago. */
  private synchronized void withdraw(Permit permit) {
    if (queues.get(permit.lane).remove(permit)) {
      queued--;
    } else {
      permit.free();
    }
  }

  /** Grows with the distance, because most attempts of a distant client are on their way. */
  private long limit() {
    return Math.min(NEAR_LIMIT * Math.max(fastestMs / NEAR_LATENCY_MS, 1), FAR_LIMIT);
  }

  private boolean hasRoom(Lane lane) {
    if (lane == Lane.CLEANUP) {
      return permits[lane.ordinal()] < Math.min((int) size, limit());
    }
    // New work must not wait to learn that its client is closed.
    return lane == Lane.IMMEDIATE || closing || (inUse() < (int) size && newWork() < limit());
  }

  private int newWork() {
    return permits[Lane.NEW.ordinal()] + permits[Lane.BEGUN.ordinal()];
  }

  private int inUse() {
    return newWork() + permits[Lane.CLEANUP.ordinal()] + permits[Lane.IMMEDIATE.ordinal()];
  }

  private void admit(Permit permit) {
    permits[permit.lane.ordinal()]++;
    permit.admittedGeneration = generation;
    permit.showsDistance = hasCompleted;
    if (permit.lane != Lane.IMMEDIATE) {
      admittedNanos = System.nanoTime();
    }
  }

  private void admitFirst(Lane lane) {
    Set<Permit> queue = queues.get(lane);
    if (!queue.isEmpty()) {
      Permit first = queue.iterator().next();
      queue.remove(first);
      queued--;
      admit(first);
      first.admitted.countDown();
    }
  }

  private void admitQueued() {
    for (Lane lane : QUEUED) {
      while (queued > 0 && hasRoom(lane) && !queues.get(lane).isEmpty()) {
        admitFirst(lane);
      }
    }
  }

  private void vacate(Permit permit) {
    if (permit.admittedGeneration == generation) {
      permits[permit.lane.ordinal()]--;
      admitQueued();
    }
  }

  private void endPauses() {
    while (!pausing.isEmpty() && msSince(pausing.peek().failedNanos) >= FAILURE_PAUSE_MS) {
      vacate(pausing.remove());
    }
  }

  private void noteCompletion(Permit permit, long tookMs, boolean isCongested) {
    failure = null;
    progressNanos = System.nanoTime();
    hasCompleted = true;
    if (!isCongested && permit.showsDistance && (fastestMs == 0 || tookMs < fastestMs)) {
      fastestMs = Math.max(tookMs, 1);
    }
    if (permit.admittedGeneration != generation) {
      admitQueued(); // The limit may have grown.
    } else if (isCongested && tookMs > fastestMs + QUEUEING_DELAY_MAX_MS) {
      shrink();
    } else if (!isCongested || permit.lane.isNewWork() || newWork() == 0) {
      // Other calls pass the node's queue, so they say nothing about the new work in it.
      size = queued > 0 ? Math.min(size + 1, OPEN) : OPEN;
    }
  }

  private void noteFailure(Permit permit, long tookMs, CallFailedException cause) {
    failure = cause;
    if (permit.admittedGeneration != generation) {
      return;
    }
    if (cause.isTimeout() && tookMs >= Calls.ATTEMPT_MS && size > SIZE_MIN) {
      // The other attempts count as lost. At a dead node, they would delay the failover.
      size = SIZE_MIN;
      Arrays.fill(permits, 0);
      generation++;
    } else {
      shrink();
    }
  }

  /** Starts from the part of the window that is in use, because only that has caused the queue. */
  private void shrink() {
    size = Math.max(Math.min(size, 2.0 * inUse()) - 0.5, SIZE_MIN);
  }

  /** Leaves only the limits of the lanes. */
  synchronized void open() {
    size = OPEN;
    admitQueued();
  }

  synchronized int size() {
    return (int) size;
  }

  boolean hasQueue() {
    return queued > 0;
  }

  /** Returns whether an attempt has failed, and none has completed since. */
  boolean isInOutage() {
    CallFailedException last = failure;
    return last != null && !last.isOverload();
  }

  /** Gives the permits that are due, and returns whether calls still wait. */
  synchronized boolean tick() {
    endPauses();
    if (queued == 0) {
      nextPersist = null;
    } else if (nextPersist.hasPassed()) {
      nextPersist = Deadline.after(PERSIST_MS);
      persist();
    }
    return nextPersist != null;
  }

  /**
   * Admits one attempt of each lane if there was none for a second, like the persist timer of TCP.
   * A few long attempts at a dead node would otherwise hide that the cluster is back.
   */
  private void persist() {
    if (msSince(admittedNanos) >= PERSIST_MS) {
      for (Lane lane : QUEUED) {
        admitFirst(lane);
      }
    }
  }

  /** Opens the window, for the last releases of a client. */
  synchronized void beginClosing() {
    closing = true;
    open();
  }

  private static long msSince(long nanos) {
    return NANOSECONDS.toMillis(System.nanoTime() - nanos);
  }
}

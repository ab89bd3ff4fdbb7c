package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.grpc.Status;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.EnumMap;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A congestion window, as in TCP. It keeps the calls that a cluster cannot serve yet in the client,
 * where they cost the nodes nothing, cannot time out, and delay no renewal. Their retries would
 * otherwise keep the cluster overloaded after the cause has gone.
 *
 * <p>It starts at its maximum, so that it costs a healthy cluster no round trip. While it is full,
 * it can double or halve in one round trip.
 *
 * <p>Callers wait outside its monitor, which would pin a virtual thread.
 */
final class Window {
  /** For new work, and for cleanup. It fills a node's batches, and delays no renewal too long. */
  static final int ATTEMPTS_MAX = 128;

  static final int SIZE_MIN = 4;
  static final int SIZE_MAX = 2 * ATTEMPTS_MAX;

  /** How long the window stays small if the client has too few calls to grow it. */
  private static final long MEMORY_MS = 10_000;

  private static final long PERSIST_MS = 1_000;

  /** The lanes that can wait, in the order of their admission. */
  private static final Lane[] QUEUED = {Lane.CLEANUP, Lane.BEGUN, Lane.NEW};

  /**
   * Whether a call repeats its timeouts without waiting here. Its backoff finds the next node, or
   * the timeout that a slow cluster needs. Calls that take turns would be too slow at that.
   */
  final AtomicBoolean hasScout = new AtomicBoolean();

  private final Map<Lane, Queue<Permit>> queues = new EnumMap<>(Lane.class);

  /** For each lane, the permits of this generation that are in use. */
  private final int[] permits = new int[Lane.values().length];

  private double size = SIZE_MAX;

  /** Counts the collapses. */
  private int generation;

  private volatile int queued;
  private volatile long progressNanos = System.nanoTime();
  private long admittedNanos = System.nanoTime();
  private long shrunkNanos = System.nanoTime();
  private Deadline nextPersist = Deadline.after(0);
  private boolean closing;

  /** That of the last attempt. Null if an attempt has completed since. */
  private CallFailedException failure;

  /** The right to one attempt. */
  final class Permit {
    /** Whether the attempt begins after a failure, with no completion since. */
    boolean inOutage;

    /** By how much the wait for this permit has postponed the deadline. */
    long postponedMs;

    private final Lane lane;
    private int admittedGeneration;
    private volatile boolean hasLeft;

    /** Null unless it had to wait. */
    private CountDownLatch admitted;

    private Permit(Lane lane) {
      this.lane = lane;
    }

    boolean hasLeft() {
      return hasLeft;
    }

    void leave(Signal signal) {
      leave(signal, null);
    }

    /** Frees the room and adjusts the window, but only the first time. */
    void leave(Signal signal, CallFailedException cause) {
      if (!hasLeft) {
        free(this, signal, cause);
      }
    }
  }

  Window() {
    for (Lane lane : QUEUED) {
      queues.put(lane, new ArrayDeque<>());
    }
  }

  /**
   * Waits for a permit, and postpones the deadline for as long as the attempts ahead make progress.
   * If the time ends first, it throws the failure of those attempts.
   */
  Permit enter(Lane lane, Deadline deadline) throws InterruptedException {
    var permit = new Permit(lane);
    if (!admitOrQueue(permit)) {
      try {
        await(permit, deadline);
      } catch (InterruptedException | RuntimeException | Error e) {
        withdraw(permit);
        throw e;
      }
    }
    return permit;
  }

  private synchronized boolean admitOrQueue(Permit permit) {
    if (size < SIZE_MAX && queued == 0 && msSince(shrunkNanos) >= MEMORY_MS) {
      size = SIZE_MAX;
    }
    if (hasRoom(permit.lane)) { // Then no call waits in this lane.
      admit(permit);
      return true;
    }
    if (queued == 0) {
      nextPersist = Deadline.after(PERSIST_MS);
    }
    permit.admitted = new CountDownLatch(1);
    queues.get(permit.lane).add(permit);
    queued++;
    return false;
  }

  private void await(Permit permit, Deadline deadline) throws InterruptedException {
    long queuedNanos = System.nanoTime();
    while (true) {
      boolean isAdmitted = permit.admitted.await(deadline.remainingMs(), MILLISECONDS);
      long progressMs = NANOSECONDS.toMillis(progressNanos - queuedNanos);
      if (progressMs > permit.postponedMs) {
        deadline.postpone(progressMs - permit.postponedMs);
        permit.postponedMs = progressMs;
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
      permit.leave(Signal.NONE);
    }
  }

  private boolean hasRoom(Lane lane) {
    if (lane == Lane.CLEANUP) {
      return permits[lane.ordinal()] < Math.min((int) size, ATTEMPTS_MAX);
    }
    // New work must not wait to learn that its client is closed.
    return lane == Lane.IMMEDIATE || closing || (inUse() < (int) size && newWork() < ATTEMPTS_MAX);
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
    permit.inOutage = failure != null;
    if (permit.lane != Lane.IMMEDIATE) {
      admittedNanos = System.nanoTime();
    }
  }

  private void admitFirst(Lane lane) {
    Permit first = queues.get(lane).poll();
    if (first != null) {
      queued--;
      admit(first);
      first.admitted.countDown();
    }
  }

  private void admitQueued() {
    for (Lane lane : QUEUED) {
      while (hasRoom(lane) && !queues.get(lane).isEmpty()) {
        admitFirst(lane);
      }
    }
  }

  private synchronized void free(Permit permit, Signal signal, CallFailedException cause) {
    if (permit.hasLeft) {
      return;
    }
    permit.hasLeft = true;
    if (signal.isProgress()) {
      failure = null;
      progressNanos = System.nanoTime();
    } else if (signal == Signal.FAILURE || signal == Signal.TIMEOUT) {
      failure = cause;
    }
    if (permit.admittedGeneration == generation) {
      int inUse = inUse();
      permits[permit.lane.ordinal()]--;
      // Urgent calls pass the node's queue, so they say nothing about the new work in it.
      if (signal != Signal.PROMPT || permit.lane.isNewWork() || newWork() == 0) {
        adjust(signal, inUse);
      }
    }
    if (queued > 0) {
      admitQueued();
    }
  }

  private void adjust(Signal signal, int inUse) {
    if (signal == Signal.PROMPT) {
      size = Math.min(size + 1, SIZE_MAX);
    } else if (signal == Signal.LATE || signal == Signal.OVERLOADED) {
      // Only the part of the window that is in use has caused the queue.
      size = Math.max(Math.min(size, 2.0 * inUse) - 0.5, SIZE_MIN);
      shrunkNanos = System.nanoTime();
    } else if (signal == Signal.TIMEOUT) {
      shrunkNanos = System.nanoTime();
      if (size > SIZE_MIN) {
        // The other attempts count as lost. At a dead node, they would delay the failover.
        size = SIZE_MIN;
        Arrays.fill(permits, 0);
        generation++;
      }
    }
  }

  synchronized int size() {
    return (int) size;
  }

  boolean hasQueue() {
    return queued > 0;
  }

  /** Returns whether the client has more calls than the smallest window admits. */
  synchronized boolean isInUse() {
    return inUse() > SIZE_MIN || queued > 0;
  }

  /**
   * Admits one attempt of each lane if there was none for a second, like the persist timer of TCP.
   * A few long attempts at a dead node would otherwise hide that the cluster is back.
   */
  synchronized void tick() {
    if (queued > 0 && nextPersist.hasPassed()) {
      nextPersist = Deadline.after(PERSIST_MS);
      if (msSince(admittedNanos) >= PERSIST_MS) {
        for (Lane lane : QUEUED) {
          admitFirst(lane);
        }
      }
    }
  }

  /** Restores the largest size, for the last releases of a client. */
  synchronized void beginClosing() {
    closing = true;
    size = SIZE_MAX;
    admitQueued();
  }

  private static long msSince(long nanos) {
    return NANOSECONDS.toMillis(System.nanoTime() - nanos);
  }
}

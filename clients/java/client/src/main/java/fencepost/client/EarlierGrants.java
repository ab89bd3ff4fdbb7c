package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.stream.Collectors.toSet;

import fencepost.v1.IssuerOuterClass.Ended;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.WatchEvent;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import java.util.ArrayList;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The grants on the other side of a shared lock that have a lower token than a lease.
 *
 * <p>One has ended only if an event ends its token, or a later read lacks it. A watch can fall
 * silent, so the read is repeated. That happens on another thread, where a slow node cannot delay
 * an event, a loss or the end of the wait.
 */
final class EarlierGrants {
  /** The limit of a read for which there is no other thread. It allows one failover. */
  private static final long BLOCKING_READ_MS = 2 * Calls.ATTEMPT_MS;

  interface OtherSide {
    Listing read(Deadline deadline) throws InterruptedException;
  }

  private final Calls calls;
  private final Lease lease;
  private final OtherSide otherSide;
  private final Listing first;
  private final NavigableMap<Long, Grant> live = new ConcurrentSkipListMap<>();
  private final Semaphore changes = new Semaphore(0);
  private volatile boolean isReading;
  private volatile boolean reliesOnRead;

  /** The final failure of a repeated read, or null. */
  private volatile FencepostException failure;

  /** The first read must have been sent after the lease had arrived. */
  EarlierGrants(Calls calls, Lease lease, Listing first, OtherSide otherSide) {
    this.calls = calls;
    this.lease = lease;
    this.otherSide = otherSide;
    this.first = first;
    for (Grant grant : first.grants()) {
      if (token(grant) < lease.token()) {
        live.put(token(grant), grant);
      }
    }
  }

  private static long token(Grant grant) {
    return grant.getToken().getValue();
  }

  /**
   * Waits until all grants have ended, and otherwise returns the lowest. Check the lease
   * afterwards: it is lost if a read came from a cluster that was formed anew.
   */
  Optional<Grant> awaitEnd(String prefix, Deadline waitEnd) throws InterruptedException {
    if (continues(waitEnd)) {
      Runnable wake = changes::release;
      lease.onLost(loss -> wake.run());
      try (var watch = new PrefixWatch(calls, prefix, first.header(), this::onMessage, wake)) {
        long pauseMs = PrefixWatch.POLL_MS;
        while (pause(pauseMs, watch, waitEnd)) {
          awaitRead(waitEnd);
          pauseMs = Math.min(2 * pauseMs, PrefixWatch.WATCHED_POLL_MS);
        }
      }
    }
    return Optional.ofNullable(live.firstEntry()).map(Map.Entry::getValue);
  }

  /** Returns whether a read was ahead of the watch, which alone shows the lease's own end. */
  boolean mayHaveMissedRevocation() {
    return reliesOnRead;
  }

  private boolean continues(Deadline waitEnd) {
    lease.check();
    if (failure != null) {
      throw failure;
    }
    return !live.isEmpty() && !waitEnd.hasPassed();
  }

  /** Returns true when the next read is due, or false when the wait is over. */
  private boolean pause(long ms, PrefixWatch watch, Deadline waitEnd) throws InterruptedException {
    Deadline poll = withJitter(ms);
    Deadline watchedPoll = withJitter(PrefixWatch.WATCHED_POLL_MS);
    while (continues(waitEnd)) {
      Deadline nextRead = watch.isLive() ? watchedPoll : poll;
      if (nextRead.hasPassed()) {
        return true;
      }
      changes.tryAcquire(Math.min(nextRead.remainingMs(), waitEnd.remainingMs()), MILLISECONDS);
    }
    return false;
  }

  private static Deadline withJitter(long ms) {
    return Deadline.after(ThreadLocalRandom.current().nextLong(ms / 2, ms + 1));
  }

  private void awaitRead(Deadline waitEnd) throws InterruptedException {
    var read = new FutureTask<>(() -> readAgain(Limits.FOREVER_MS));
    isReading = true;
    try {
      if (calls.threads.tryStartWaiter(read) == null) {
        readAgain(Math.min(BLOCKING_READ_MS, waitEnd.remainingMs()));
      }
      while (isReading && continues(waitEnd)) {
        changes.tryAcquire(waitEnd.remainingMs(), MILLISECONDS);
      }
    } finally {
      read.cancel(true);
    }
  }

  private Void readAgain(long limitMs) throws InterruptedException {
    try {
      Listing listing = otherSide.read(Deadline.after(limitMs));
      Set<Long> tokens = listing.grants().stream().map(EarlierGrants::token).collect(toSet());
      if (!tokens.containsAll(live.keySet())) {
        reliesOnRead = true; // first, because the next line can end the wait
        live.keySet().retainAll(tokens);
      }
    } catch (FencepostException e) {
      if (!(e instanceof CallFailedException call && call.isRetryable())) {
        failure = e;
      }
    } finally {
      isReading = false;
      changes.release();
    }
    return null;
  }

  /** Records a loss before any other end in the same message, which could start the work. */
  private void onMessage(WatchResponse message) {
    if (!message.getHeader().getClusterId().equals(first.header().getClusterId())) {
      lease.lose(Loss.NEW_CLUSTER);
    }
    var ended = new ArrayList<Long>();
    for (WatchEvent event : message.getEventsList()) {
      EndedHow how = PrefixWatch.ENDINGS.get(event.getKind());
      boolean isOwn = event.getToken().getValue() == lease.token();
      // An earlier holder may still work while its revocation is pending.
      if (isOwn && event.getKind() == WatchEventKind.WATCH_EVENT_KIND_REVOCATION_PENDING) {
        lease.lose(Loss.REVOKED);
      } else if (isOwn && how != null) {
        lease.lose(Loss.of(Ended.newBuilder().setHow(how).build()));
      } else if (how != null) {
        ended.add(event.getToken().getValue());
      }
    }
    if (live.keySet().removeAll(ended)) {
      changes.release();
    }
  }
}

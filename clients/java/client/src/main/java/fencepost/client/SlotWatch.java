package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.IssuerOuterClass.Cursor;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.WatchEvent;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;

/**
 * Wakes the first waiter of a semaphore when a slot becomes free, or its next List is due.
 *
 * <p>The watch is only a hint, so the waiter polls after any failure of it. It is never opened
 * again, because a node at its limit would evict another watch each time.
 */
final class SlotWatch implements AutoCloseable {
  private static final long POLL_MS = 100;
  private static final long WATCHED_POLL_MS = 1_000;

  private final List<String> slots;
  private final Set<String> free = ConcurrentHashMap.newKeySet();
  private final Semaphore changes = new Semaphore(0);
  private final CompletableFuture<?> call;
  private volatile boolean hasAnswered;

  /** Watches the slots from the log position of a List. Without a permit, the waiter polls. */
  SlotWatch(
      Calls calls, Semaphore permits, String prefix, List<String> slots, ResponseHeader listed) {
    this.slots = slots;
    var cursor =
        Cursor.newBuilder().setClusterId(listed.getClusterId()).setIndex(listed.getAppliedIndex());
    var request = WatchRequest.newBuilder().setPrefix(prefix).setAfter(cursor);
    if (!permits.tryAcquire()) {
      call = CompletableFuture.completedFuture(null);
      return;
    }
    try {
      call = calls.watchOnce(request.build(), this::onMessage);
    } catch (RuntimeException | Error e) {
      permits.release();
      throw e;
    }
    call.whenComplete((message, error) -> permits.release());
    call.whenComplete((message, error) -> changes.release());
  }

  /** A resume ends a grant and makes another in one message, so only the last event counts. */
  private void onMessage(WatchResponse message) {
    hasAnswered = true;
    var ended = new HashSet<String>();
    for (WatchEvent event : message.getEventsList()) {
      switch (event.getKind()) {
        case WATCH_EVENT_KIND_GRANTED -> {
          ended.remove(event.getResource());
          free.remove(event.getResource());
        }
        case WATCH_EVENT_KIND_RELEASED,
            WATCH_EVENT_KIND_EXPIRED,
            WATCH_EVENT_KIND_REVOKED,
            WATCH_EVENT_KIND_SUPERSEDED ->
            ended.add(event.getResource());
        default -> {}
      }
    }
    ended.retainAll(slots);
    if (free.addAll(ended)) {
      changes.release();
    }
  }

  /** Returns the lowest slot that has become free, or nothing when it is time for a List. */
  Optional<String> awaitFree(Deadline waitEnd) throws InterruptedException {
    Deadline poll = Deadline.after(POLL_MS);
    Deadline watchedPoll = Deadline.after(WATCHED_POLL_MS);
    while (true) {
      for (String slot : slots) {
        if (free.remove(slot)) {
          return Optional.of(slot);
        }
      }
      Deadline nextList = hasAnswered && !call.isDone() ? watchedPoll : poll;
      long pauseMs = Math.min(nextList.remainingMs(), waitEnd.remainingMs());
      if (pauseMs == 0) {
        return Optional.empty();
      }
      changes.tryAcquire(pauseMs, MILLISECONDS);
    }
  }

  @Override
  public void close() {
    call.cancel(false);
  }
}

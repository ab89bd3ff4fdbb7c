package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.WatchEvent;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;

/**
 * Wakes the first waiter of a semaphore when a slot becomes free, or its next List is due.
 *
 * <p>The watch is only a hint, so it cannot break the limit.
 */
final class SlotWatch implements AutoCloseable {
  private final List<String> slots;
  private final Set<String> free = ConcurrentHashMap.newKeySet();
  private final Semaphore changes = new Semaphore(0);
  private final PrefixWatch watch;

  /** Watches the slots from the log position of a List. */
  SlotWatch(Calls calls, String prefix, List<String> slots, ResponseHeader listed) {
    this.slots = slots;
    watch = new PrefixWatch(calls, prefix, listed, this::onMessage, changes::release);
  }

  /** A resume ends a grant and makes another in one message, so only the last event counts. */
  private void onMessage(WatchResponse message) {
    var ended = new HashSet<String>();
    for (WatchEvent event : message.getEventsList()) {
      if (event.getKind() == WatchEventKind.WATCH_EVENT_KIND_GRANTED) {
        ended.remove(event.getResource());
        free.remove(event.getResource());
      } else if (PrefixWatch.ENDINGS.containsKey(event.getKind())) {
        ended.add(event.getResource());
      }
    }
    ended.retainAll(slots);
    if (free.addAll(ended)) {
      changes.release();
    }
  }

  /** Returns the lowest slot that has become free, or nothing when it is time for a List. */
  Optional<String> awaitFree(Deadline waitEnd) throws InterruptedException {
    Deadline poll = Deadline.after(PrefixWatch.POLL_MS);
    Deadline watchedPoll = Deadline.after(PrefixWatch.WATCHED_POLL_MS);
    while (true) {
      for (String slot : slots) {
        if (free.remove(slot)) {
          return Optional.of(slot);
        }
      }
      Deadline nextList = watch.isLive() ? watchedPoll : poll;
      long pauseMs = Math.min(nextList.remainingMs(), waitEnd.remainingMs());
      if (pauseMs == 0) {
        return Optional.empty();
      }
      changes.tryAcquire(pauseMs, MILLISECONDS);
    }
  }

  @Override
  public void close() {
    watch.close();
  }
}

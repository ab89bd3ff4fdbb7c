package fencepost.client;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * What a client knows about its semaphores without a call: its own holds that may wait and have no
 * slot yet. Each uses the other methods only between {@link #arrive} and {@link #leave}.
 */
final class SlotCallers {
  /** The queued holds are also searching, and in the order of their requests for the queue lock. */
  private record Callers(Set<Hold> searching, List<Hold> queued) {}

  private final Map<String, Callers> byName = new HashMap<>();

  synchronized void arrive(String name, Hold hold) {
    byName
        .computeIfAbsent(name, key -> new Callers(new HashSet<>(), new ArrayList<>()))
        .searching
        .add(hold);
  }

  synchronized void joinQueue(String name, Hold hold) {
    byName.get(name).queued.add(hold);
  }

  synchronized void leave(String name, Hold hold) {
    Callers callers = byName.get(name);
    callers.queued.remove(hold);
    callers.searching.remove(hold);
    if (callers.searching.isEmpty()) {
      byName.remove(name);
    }
  }

  synchronized int searching(String name) {
    return byName.get(name).searching.size();
  }

  /** Counts the holds that have queued before this one, which need not have queued yet. */
  synchronized int ahead(String name, Hold hold) {
    List<Hold> queued = byName.get(name).queued;
    int position = queued.indexOf(hold);
    return position < 0 ? queued.size() : position;
  }
}

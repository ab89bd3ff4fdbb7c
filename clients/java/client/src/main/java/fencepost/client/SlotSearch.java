package fencepost.client;

import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.IntStream;

/**
 * One hold of a semaphore, whose slots are ordinary locks.
 *
 * <p>Waiters queue for a separate lock, which only makes the order fair, so its loss is ignored. A
 * caller leaves the lowest free slots to the callers ahead of it, one for each. The others are its
 * spare slots. Clients in all languages follow the same steps.
 */
final class SlotSearch {
  private static final int SLOTS_MAX = 64;

  /** Has room for all slots and the queue lock. */
  private static final int PAGE_SIZE = 100;

  /** Leaves room for "/slots/queue". */
  private static final int NAME_CHARS_MAX = 148;

  private static final HoldOptions QUEUE = HoldOptions.defaults().withTtl(Duration.ofSeconds(5));

  /** How many races a caller may lose before it queues, where it cannot starve. */
  private static final int ARRIVAL_TRIES = 4;

  /** With more callers of one client for each slot, a caller queues after its first lost race. */
  private static final int BURST_PER_SLOT = 16;

  /** The shortest pause of a waiter, for each time that the callers ahead can fill all slots. */
  private static final long PAUSE_PER_ROUND_MS = 100;

  /** The longest pause of a waiter, for each caller ahead of it. */
  private static final long PAUSE_PER_CALLER_MAX_MS = 1_000;

  /** The spare slots in ascending order, and whether any caller is ahead. */
  private record Look(List<String> spare, boolean othersWait) {}

  private final Calls calls;
  private final Hold hold;
  private final SlotCallers own;
  private final String name;
  private final String prefix;
  private final String queue;
  private final int slots;
  private final List<String> slotNames;
  private final HoldOptions options;
  private final Deadline waitEnd;
  private boolean warned;

  /** The header of the first page of the last List. */
  private ResponseHeader listed;

  /** The request for the queue lock. Null until the caller queues. */
  private BackgroundAcquisition turn;

  SlotSearch(Hold hold, SlotCallers own, String name, int slots, HoldOptions options) {
    this.hold = hold;
    this.own = own;
    calls = hold.calls;
    this.name = name;
    this.slots = slots;
    this.options = options;
    prefix = name + "/slots/";
    queue = prefix + "queue";
    slotNames = IntStream.range(0, slots).mapToObj(n -> prefix + n).toList();
    waitEnd = Deadline.after(options.waitMs);
  }

  static void check(String name, int slots) {
    Limits.checkName(name, NAME_CHARS_MAX);
    if (slots < 1 || slots > SLOTS_MAX) {
      throw new InvalidArgumentException(
          "slots", "must be from 1 to " + SLOTS_MAX + ", but is " + slots);
    }
  }

  Lease run() throws NotAcquiredException, InterruptedException {
    Optional<Lease> slot = options.waitMs > 0 ? findOrWait() : tryWithoutWait();
    Lease lease = slot.orElseThrow(() -> NotAcquiredException.noSlot(name, this::isSlot, hold));
    try {
      lease.check();
      hold.emitAcquired(lease);
      hold.begin(List.of(lease), options, calls.now());
      return lease;
    } catch (LeaseLostException loss) {
      calls.checkOpen();
      throw NotAcquiredException.lost(name, loss);
    }
  }

  private boolean isSlot(String resource) {
    return resource.startsWith(prefix) && !resource.equals(queue);
  }

  private Optional<Lease> tryWithoutWait() throws InterruptedException {
    Look look = look(0);
    return look.othersWait ? Optional.empty() : trySlots(look.spare);
  }

  private Optional<Lease> findOrWait() throws InterruptedException {
    own.arrive(name, hold);
    try {
      Optional<Lease> slot = tryOnArrival();
      return slot.isPresent() ? slot : waitForSlot();
    } finally {
      own.leave(name, hold);
    }
  }

  /** Tries the lowest spare slot, and random ones after it has lost a race. */
  private Optional<Lease> tryOnArrival() throws InterruptedException {
    Optional<Lease> slot = Optional.empty();
    for (int lost = 0; lost < ARRIVAL_TRIES && slot.isEmpty(); lost++) {
      boolean lostInBurst = lost > 0 && own.searching(name) > BURST_PER_SLOT * slots;
      if (lostInBurst || own.ahead(name, hold) >= slots) {
        break;
      }
      Look look = look(0);
      List<String> spare =
          look.othersWait && !look.spare.isEmpty() ? look(countAhead()).spare : look.spare;
      if (spare.isEmpty()) {
        break;
      }
      // The longer a call takes, the more callers race for the lowest slot.
      boolean triesLowest = lost == 0 && !calls.window.hasQueue();
      int index = triesLowest ? 0 : ThreadLocalRandom.current().nextInt(spare.size());
      slot = trySlots(List.of(spare.get(index)));
    }
    return slot;
  }

  private Optional<Lease> waitForSlot() throws InterruptedException {
    own.joinQueue(name, hold);
    HoldOptions rest = QUEUE.withWait(Duration.ofMillis(waitEnd.remainingMs()));
    turn = new BackgroundAcquisition(new Acquisition(hold, queue, rest));
    Optional<Lease> slot;
    try {
      if (!turn.tryStart(calls.threads)) {
        turn.run(); // Without a second thread, the caller passes no other waiter.
      }
      slot = pollBehindOthers();
      if (slot.isEmpty() && turn.lease().isPresent()) {
        slot = waitAsFirst();
      } else if (slot.isEmpty()) {
        turn.throwFailure();
      }
    } finally {
      turn.stop();
    }
    if (slot.isPresent()) {
      // A hold that fails releases the queue lock with its other leases.
      turn.lease().ifPresent(hold::release);
      slot.get().queueCleanup = hold.startCleanup();
    }
    return slot;
  }

  /** Looks for a spare slot until the request for the queue lock has ended. */
  private Optional<Lease> pollBehindOthers() throws InterruptedException {
    Moment joined = calls.now();
    int mostAhead = 1;
    long pauseMs = shortestPauseMs(own.ahead(name, hold));
    Optional<Lease> slot = Optional.empty();
    while (slot.isEmpty() && !turn.awaitEnd(pauseMs)) {
      hold.beginPoll();
      int ownAhead = own.ahead(name, hold);
      int ahead = ownAhead >= slots ? ownAhead : countAhead();
      try {
        slot = trySlots(look(ahead).spare);
      } catch (CallFailedException e) {
        // A quota counts both the waiter and the slot. It may have room when the caller is first.
        if (!e.isLimitRefusal()) {
          throw e;
        }
      }
      mostAhead = Math.max(mostAhead, ahead);
      pauseMs = joined.elapsedMs() / 2 * ahead / mostAhead;
      pauseMs =
          Math.max(shortestPauseMs(ahead), Math.min(pauseMs, ahead * PAUSE_PER_CALLER_MAX_MS));
    }
    return slot;
  }

  private long shortestPauseMs(int ahead) {
    return PAUSE_PER_ROUND_MS * Math.max(1, ahead / slots);
  }

  private Optional<Lease> waitAsFirst() throws InterruptedException {
    Optional<Lease> slot = trySlots(look(0).spare);
    if (slot.isPresent() || waitEnd.hasPassed()) {
      return slot;
    }
    try (var watch = new SlotWatch(calls, prefix, slotNames, listed)) {
      do {
        slot = trySlots(watch.awaitFree(waitEnd).stream().toList());
        if (slot.isEmpty()) {
          slot = trySlots(look(0).spare);
        }
      } while (slot.isEmpty() && !waitEnd.hasPassed());
      return slot;
    }
  }

  /** Acquires the first of the slots that is still free, if there is one. */
  private Optional<Lease> trySlots(List<String> candidates) throws InterruptedException {
    for (String slot : candidates) {
      try {
        return Optional.of(new Acquisition(hold, slot, options.withWait(Duration.ZERO)).run());
      } catch (NotAcquiredException e) {
        // Another caller was faster.
      }
    }
    return Optional.empty();
  }

  /** The count of the callers ahead must be older than this call, or 0. */
  private Look look(int ahead) throws InterruptedException {
    if (ahead >= slots) {
      return new Look(List.of(), true);
    }
    Set<String> held = list();
    boolean othersWait = held.contains(queue) && (turn == null || turn.lease().isEmpty());
    var free = slotNames.stream().filter(slot -> !held.contains(slot));
    return new Look(free.skip(othersWait ? Math.max(ahead, 1) : 0).toList(), othersWait);
  }

  /** Counts the holder of the queue lock, and the waiters before this caller. */
  private int countAhead() throws InterruptedException {
    var request = InspectRequest.newBuilder().setResource(queue).setHolder(hold.holder);
    InspectResponse state = read(Rpc.INSPECT, request.build());
    return state.getPosition() > 0 ? state.getPosition() : state.getQueue() + 1;
  }

  private <Q, R> R read(Rpc<Q, R> rpc, Q request) throws InterruptedException {
    return calls.run(hold.newCall(rpc, () -> request, hold.deadlineDuring(waitEnd))).response();
  }

  /** Returns the held resources below the prefix. */
  private Set<String> list() throws InterruptedException {
    Listing listing = Listing.of(prefix, PAGE_SIZE, request -> read(Rpc.LIST, request));
    listed = listing.header();
    var held = new HashSet<>(listing.resources());
    for (int n = slots; n < SLOTS_MAX && !warned; n++) {
      if (held.contains(prefix + n)) {
        warned = true;
        Warnings.LOG.log(
            Level.WARNING,
            "{0} is held, but this client uses {1} slots; the largest number is the limit",
            prefix + n,
            slots);
      }
    }
    return held;
  }
}

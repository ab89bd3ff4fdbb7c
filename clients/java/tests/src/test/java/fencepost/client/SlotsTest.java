package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_GRANTED;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_RELEASED;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_SUPERSEDED;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.Held;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class SlotsTest {
  private static final String QUEUE = "s/slots/queue";
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final FutureTask<Lease> waiter = new FutureTask<>(() -> client.holdSlot("s", 1, LONG));

  @AfterEach
  void stop() {
    cluster.close();
  }

  private static ListResponse.Builder page(String... suffixes) {
    var page = ListResponse.newBuilder();
    for (String suffix : suffixes) {
      page.addGrantsBuilder().setResource("s/slots/" + suffix);
    }
    return page;
  }

  private int lists() {
    return cluster.requests(ListRequest.class).size();
  }

  /** Starts the waiter, and returns its thread when it has the queue lock. */
  private Thread startWaiter() throws InterruptedException {
    int before = lists();
    Thread thread = Threads.daemon("waiter", waiter);
    thread.start();
    eventually(() -> lists() >= before + 2);
    return thread;
  }

  /** Sends a waiter through the queue to a free slot, and scripts its other calls. */
  private void afterQueue(Function<Object, Object> script) {
    cluster.script =
        call ->
            call.request() instanceof ListRequest && lists() == 1
                ? page("queue", "0")
                : script.apply(call.request());
  }

  @Test
  void badSemaphoreSendsNothing() throws Exception {
    for (int slots : List.of(0, 65)) {
      var error = assertThrows(InvalidArgumentException.class, () -> client.holdSlot("s", slots));
      assertEquals("slots", error.field());
    }
    var error =
        assertThrows(InvalidArgumentException.class, () -> client.holdSlot("x".repeat(149), 1));
    assertEquals("resource", error.field());
    assertEquals(List.of(), cluster.calls);
    client.holdSlot("🔒".repeat(148), 64).close();
  }

  @Test
  void lowestFreeSlotOfAllPagesIsTaken() throws Exception {
    client.hold("s/slots/1");
    cluster.on(
        ListRequest.class,
        request ->
            request.getPageToken().equals("next")
                ? page("2", "3/x")
                : page("0", "03").setNextPageToken("next"));
    assertEquals("s/slots/3", client.holdSlot("s", 5).resource());
  }

  @Test
  void newcomerDoesNotPassTheQueue() throws Exception {
    client.hold(QUEUE);
    assertThrows(NotAcquiredException.class, () -> client.holdSlot("s", 2));
    assertFalse(cluster.isLocked("s/slots/0"));
  }

  @Test
  void firstWaiterPollsAndSurvivesTheLossOfTheQueueLock() throws Exception {
    Lease first = client.holdSlot("s", 1, LONG);
    startWaiter();
    cluster.advanceMinutes(1);
    first.close();
    Lease second = waiter.get();
    AcquireRequest queue = cluster.requests(AcquireRequest.class).get(1);
    assertEquals(
        List.of(QUEUE, 5_000L, second.holder()),
        List.of(queue.getResource(), queue.getTtlMs(), queue.getHolder()));
    assertEquals("s/slots/0", second.resource());
    second.close();
  }

  @Test
  void waitEndsWithOneWarningAboutASlotBeyond() throws Exception {
    cluster.on(ListRequest.class, request -> page("0", "01", "2", "64"));
    var warned = new CopyOnWriteArrayList<Object>();
    Logger logger = Logger.getLogger("fencepost.client");
    logger.setFilter(record -> !warned.add(record.getParameters()[0]));
    try {
      assertThrows(NotAcquiredException.class, () -> client.holdSlot("s", 1, Duration.ofMillis(1)));
    } finally {
      logger.setFilter(null);
    }
    assertTrue(lists() >= 2);
    assertEquals(
        List.of("s/slots/2"),
        warned.stream().filter(it -> it.toString().startsWith("s/")).toList());
    eventually(() -> !cluster.isLocked(QUEUE));
  }

  @Test
  void interruptEndsTheWatchAndReleasesTheQueueLock() throws Exception {
    client.holdSlot("s", 1);
    Thread thread = startWaiter();
    eventually(() -> !cluster.watches.isEmpty());
    thread.interrupt();
    eventually(cluster.watches::isEmpty);
    assertInstanceOf(
        InterruptedException.class, assertThrows(ExecutionException.class, waiter::get).getCause());
    eventually(() -> !cluster.isLocked(QUEUE));
  }

  @Test
  void closingReleasesTheQueueLock() throws Exception {
    cluster.client().holdSlot("s", 1);
    startWaiter();
    client.close();
    assertInstanceOf(
        ClientClosedException.class,
        assertThrows(ExecutionException.class, waiter::get).getCause());
    assertFalse(cluster.isLocked(QUEUE));
  }

  @Test
  void failedAcquireOfASlotEndsTheHold() throws Exception {
    afterQueue(request ->
        request instanceof AcquireRequest acquire && !acquire.getResource().equals(QUEUE)
            ? FakeCluster.error(Status.FAILED_PRECONDITION, Map.of("effect", "unknown"))
            : null);
    assertThrows(CallFailedException.class, () -> client.holdSlot("s", 2, LONG));
    eventually(() -> !cluster.requests(WithdrawRequest.class).isEmpty());
    assertEquals("s/slots/0", cluster.requests(WithdrawRequest.class).get(0).getResource());
    eventually(() -> !cluster.isLocked(QUEUE));
  }

  @Test
  @Timeout(50)
  void slowReleaseOfTheQueueLockDoesNotHoldBackTheSlot() throws Exception {
    afterQueue(request -> request instanceof ReleaseRequest ? FakeCluster.SILENCE : null);
    client.holdSlot("s", 2, LONG).check();
    assertEquals(List.of(), cluster.requests(WatchRequest.class));
    assertTrue(cluster.isLocked(QUEUE));
  }

  @Test
  void endOfTheHoldWaitsBrieflyForTheReleaseOfTheQueueLock() throws Exception {
    afterQueue(request ->
        request instanceof ReleaseRequest release && release.getResource().equals(QUEUE)
            ? FakeCluster.SILENCE
            : null);
    Lease slot = client.holdSlot("s", 2, LONG);
    Deadline timeout = Deadline.after(50_000);
    slot.close();
    assertTrue(timeout.elapsedMs() >= 900);
    assertFalse(timeout.hasPassed());
  }

  /** Keeps the caller behind others, and refuses its first try of a slot. */
  private void refuseSpareSlot(String reason, String effect) {
    var refused = new AtomicBoolean();
    afterQueue(request -> {
      if (!(request instanceof AcquireRequest acquire)) {
        return null;
      } else if (acquire.getResource().equals(QUEUE)) {
        return FakeCluster.SILENCE;
      }
      return refused.getAndSet(true)
          ? null
          : FakeCluster.error(Status.RESOURCE_EXHAUSTED, reason, Map.of("effect", effect));
    });
  }

  @Test
  void waiterBehindOthersOutlastsALimitWithoutEffect() throws Exception {
    refuseSpareSlot("LIMIT", "none");
    assertEquals("s/slots/0", client.holdSlot("s", 2, LONG).resource());
  }

  @Test
  void limitWithAnUnknownEffectEndsTheHold() {
    refuseSpareSlot("LIMIT", "unknown");
    assertThrows(CallFailedException.class, () -> client.holdSlot("s", 2, LONG));
  }

  @Test
  void fullDiskEndsTheHold() {
    refuseSpareSlot("DISK_FULL", "none");
    assertThrows(CallFailedException.class, () -> client.holdSlot("s", 2, LONG));
  }

  @Test
  void callerThatKeepsLosingRacesQueues() throws Exception {
    cluster.on(
        AcquireRequest.class,
        request ->
            cluster.requests(AcquireRequest.class).size() <= 4
                ? AcquireResponse.newBuilder().setHeld(Held.newBuilder().setHolder("other"))
                : null);
    client.holdSlot("s", 64, LONG).close();
    var tried =
        cluster.requests(AcquireRequest.class).stream().map(AcquireRequest::getResource).toList();
    assertEquals("s/slots/0", tried.get(0));
    // Three random slots are all the lowest one in 1 of 262,144 runs.
    assertFalse(tried.subList(1, 4).stream().allMatch("s/slots/0"::equals));
    assertEquals(List.of(QUEUE, "s/slots/0"), tried.subList(4, tried.size()));
  }

  @Test
  void waiterWithoutASecondThreadIsServedInOrder() throws Exception {
    ThreadFactory factory =
        task ->
            new Thread(task) {
              @Override
              public void start() {
                if (getName().equals("fencepost-waiter")) {
                  throw new OutOfMemoryError("unable to create native thread");
                }
                super.start();
              }
            };
    var limited =
        cluster.client(options -> {
          options.threadFactory = factory;
          return options;
        });
    afterQueue(request -> null);
    assertEquals("s/slots/0", limited.holdSlot("s", 2, LONG).resource());
    eventually(() -> !cluster.isLocked(QUEUE));
    assertEquals(QUEUE, cluster.requests(AcquireRequest.class).get(0).getResource());
  }

  @Test
  void listOutlastsTheTimeoutDuringAWait() {
    cluster.on(
        ListRequest.class,
        request ->
            FakeCluster.error(
                lists() == 1 ? Status.RESOURCE_EXHAUSTED : Status.PERMISSION_DENIED,
                Map.of("retry_after_ms", "200")));
    var impatient = cluster.client(options -> options.timeout(Duration.ofMillis(100)));
    var error = assertThrows(CallFailedException.class, () -> impatient.holdSlot("s", 2, LONG));
    assertEquals(Status.Code.PERMISSION_DENIED, error.code());
  }

  /** Sends one message on the watch of the first waiter. */
  private void report(String slot, WatchEventKind... kinds) throws InterruptedException {
    var message = WatchResponse.newBuilder();
    for (WatchEventKind kind : kinds) {
      message.addEventsBuilder().setResource("s/slots/" + slot).setKind(kind);
    }
    eventually(() -> !cluster.watches.isEmpty());
    cluster.watches.get(0).onNext(message.build());
  }

  @Test
  void firstWaiterListsRarelyAndTakesOnlyASlotThatItsWatchFrees() throws Exception {
    cluster.on(ListRequest.class, request -> page("0"));
    startWaiter();
    report("0", WATCH_EVENT_KIND_SUPERSEDED, WATCH_EVENT_KIND_GRANTED);
    for (String other : List.of("1", "00", "queue")) {
      report(other, WATCH_EVENT_KIND_RELEASED);
    }
    int before;
    do {
      before = lists();
      Thread.sleep(400);
    } while (lists() > before);
    assertFalse(waiter.isDone());

    report("0", WATCH_EVENT_KIND_RELEASED);
    assertEquals("s/slots/0", waiter.get().resource());
    eventually(cluster.watches::isEmpty);
    WatchRequest watch = cluster.requests(WatchRequest.class).get(0);
    assertEquals("s/slots/", watch.getPrefix());
    assertTrue(watch.getAfter().getIndex() > 0);
  }

  @Test
  void evictedWatchIsReplacedByPolling() throws Exception {
    Lease first = client.holdSlot("s", 1, LONG);
    startWaiter();
    report("0");
    cluster.watches.get(0).onError(FakeCluster.error(Status.RESOURCE_EXHAUSTED, "LIMIT", Map.of()));
    int before;
    do {
      before = lists();
      Thread.sleep(400);
    } while (lists() < before + 2);
    first.close();
    waiter.get().check();
    assertEquals(1, cluster.requests(WatchRequest.class).size());
  }

  private Thread waitAtFullSemaphore(String name) throws Exception {
    client.holdSlot(name, 1, LONG);
    Thread thread = Threads.daemon(name, new FutureTask<>(() -> client.holdSlot(name, 1, LONG)));
    thread.start();
    return thread;
  }

  @Test
  void waiterBeyondTheLimitOfWatchesPolls() throws Exception {
    assertTrue(client.calls.watchPermits.tryAcquire(99));
    Thread first = waitAtFullSemaphore("first");
    eventually(() -> cluster.watches.size() == 1);
    waitAtFullSemaphore("s");
    eventually(() ->
        cluster.requests(ListRequest.class).stream()
                .filter(it -> it.getPrefix().equals("s/slots/"))
                .count()
            >= 5);
    assertEquals(1, cluster.requests(WatchRequest.class).size());

    first.interrupt();
    first.join();
    waitAtFullSemaphore("last");
    eventually(() -> cluster.requests(WatchRequest.class).size() == 2);
  }

  @Test
  void waiterBehindItsOwnClientOnlyQueues() throws Exception {
    cluster.script =
        call -> {
          if (call.request() instanceof InspectRequest) {
            return InspectResponse.newBuilder().setPosition(10_000); // a pause of 1,000 s
          } else if (call.request() instanceof ListRequest) {
            return page("queue", "0");
          }
          return call.request() instanceof AcquireRequest ? FakeCluster.SILENCE : null;
        };
    Thread first = Threads.daemon("waiter", waiter);
    first.start();
    eventually(() -> !cluster.requests(InspectRequest.class).isEmpty());
    int listsOfFirst = lists();
    var brief = LONG.withWait(Duration.ofMillis(600)).withTimeout(Duration.ofMillis(1));
    assertThrows(CallFailedException.class, () -> client.holdSlot("s", 1, brief));
    assertEquals(listsOfFirst, lists());
    assertEquals(1, cluster.requests(InspectRequest.class).size());

    // Callers that have left no longer send others to the queue.
    first.interrupt();
    first.join();
    cluster.on(
        AcquireRequest.class, it -> it.getResource().equals(QUEUE) ? FakeCluster.SILENCE : null);
    String holder = client.holdSlot("s", 1, LONG).holder();
    assertTrue(
        cluster.requests(AcquireRequest.class).stream()
            .noneMatch(it -> it.getHolder().equals(holder) && it.getResource().equals(QUEUE)));
  }
}

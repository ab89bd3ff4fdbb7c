package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_EXPIRED;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_RELEASED;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_REVOCATION_PENDING;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_REVOKED;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.LeaseLostException.Reason;
import fencepost.guard.FencingTokens;
import fencepost.guard.InvalidArgumentException;
import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.Held;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** The calls of a shared lock, and their failures. */
@Timeout(120)
class SharedLockTest {
  private static final String EXCLUSIVE = "c/exclusive";
  private static final String SLOT = "c/shared/7";
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);

  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final FutureTask<ExclusiveLease> waiter =
      new FutureTask<>(
          () -> client.holdExclusive("c", LONG.withAtLeast(HOUR).withReleaseOnMarkFailed()));
  private final Thread thread = Threads.daemon("waiter", waiter);

  @AfterEach
  void stop() {
    cluster.close();
  }

  /** Returns the lease that the waiter waits for. Its watch sends only what the test sends. */
  private Lease startWaiter() throws Exception {
    Lease earlier = cluster.client().hold(SLOT, LONG.withTtl(Duration.ofHours(24)));
    thread.start();
    eventually(() -> !cluster.watches.isEmpty());
    return earlier;
  }

  private WatchResponse.Builder events(WatchEventKind kind, String... resources) {
    var message = WatchResponse.newBuilder().setHeader(cluster.header(0));
    for (String resource : resources) {
      message.addEventsBuilder().setKind(kind).setToken(cluster.grant(resource).getToken());
    }
    return message;
  }

  private void send(WatchResponse.Builder message) {
    cluster.watches.get(0).onNext(message.build());
  }

  private int count(Class<?> type) {
    return cluster.requests(type).size();
  }

  private void awaitLists(int more) throws InterruptedException {
    int before = count(ListRequest.class);
    eventually(() -> count(ListRequest.class) >= before + more);
  }

  /** Also checks that the waiter releases its grant, despite its minimum hold. */
  private <E extends Exception> E failure(Class<E> type) throws InterruptedException {
    Throwable cause = assertThrows(ExecutionException.class, waiter::get).getCause();
    eventually(() -> !cluster.isLocked(EXCLUSIVE));
    return assertInstanceOf(type, cause);
  }

  private static void assertSays(String text, Exception error) {
    assertTrue(error.getMessage().contains(text), error::getMessage);
  }

  private static void assertInvalid(String field, String reason, Executable call) {
    var error = assertThrows(InvalidArgumentException.class, call);
    assertEquals(field, error.field());
    assertSays(reason, error);
  }

  @Test
  void badArgumentsSendNothing() throws Exception {
    assertInvalid("resource", "149", () -> client.holdShared("x".repeat(150)));
    assertInvalid("owner", "order", () -> client.holdExclusive("c", LONG.withOwner("job")));
    assertInvalid("atLeast", "shared", () -> client.holdShared("c", LONG.withAtLeast(HOUR)));
    assertEquals(List.of(), cluster.calls);
    assertEquals(257, client.holdExclusive("🔒".repeat(149)).sequencers().size());
  }

  @Test
  void sharedLeaseCannotBeDetached() throws Exception {
    try (Lease lease = client.holdShared("c")) {
      assertInvalid("lease", "order", () -> lease.detach(HOUR));
      lease.check();
    }
  }

  @Test
  void registerRefusesAnExclusiveLease() throws Exception {
    ExclusiveLease lease = client.holdExclusive("c");
    Lease plain = client.hold("plain/exclusive");
    assertInvalid("tokens", "fenced transaction", () -> client.admit(lease));
    assertInvalid(
        "tokens", "fenced transaction", () -> client.admitOnce(FencingTokens.of(plain, lease)));
    client.admit(plain);
  }

  @Test
  void freeHoldAcquiresAndThenReads() throws Exception {
    client.holdShared("c", LONG);
    client.holdExclusive("d", LONG);
    var requests =
        cluster.calls.stream()
            .map(FakeCluster.Call::request)
            .filter(it -> !(it instanceof StatusRequest));
    // A busy machine can cause retries.
    assertEquals(
        List.of(
            AcquireRequest.class, InspectRequest.class, AcquireRequest.class, ListRequest.class),
        requests
            .filter(it -> !(it instanceof AcquireRequest acquire && acquire.getAttempt() > 1))
            .distinct()
            .map(Object::getClass)
            .toList());
  }

  private List<Long> afterTokensOfLists() {
    return cluster.requests(ListRequest.class).stream()
        .map(ListRequest::getAfterToken)
        .distinct()
        .toList();
  }

  private List<Long> afterTokensOfInspects() {
    return cluster.requests(InspectRequest.class).stream()
        .map(InspectRequest::getAfterToken)
        .distinct()
        .toList();
  }

  @Test
  void firstListHasTheOwnTokenOnEachPageAndRetry() throws Exception {
    var hasFailed = new AtomicBoolean();
    cluster.on(
        ListRequest.class,
        request -> {
          if (request.getPageToken().isEmpty()) {
            return ListResponse.newBuilder().setNextPageToken("next");
          }
          return hasFailed.getAndSet(true) ? null : Status.UNAVAILABLE.asException();
        });
    long token = client.holdExclusive("c").sequencers().get(0).token();
    assertTrue(count(ListRequest.class) >= 3);
    assertEquals(List.of(token), afterTokensOfLists());
  }

  @Test
  void repeatedListsHaveNoToken() throws Exception {
    startWaiter().close();
    assertEquals(List.of(waiter.get().sequencers().get(0).token(), 0L), afterTokensOfLists());
  }

  @Test
  void onlyTheFirstInspectHasTheOwnToken() throws Exception {
    Lease earlier = client.hold(EXCLUSIVE, LONG);
    var shared = new FutureTask<>(() -> client.holdShared("c", LONG));
    Threads.daemon("shared", shared).start();
    eventually(() -> !cluster.watches.isEmpty());
    earlier.close();
    assertEquals(List.of(shared.get().token(), 0L), afterTokensOfInspects());
  }

  @Test
  void refusalBesideAPlainLockMovesNoCalls() throws Exception {
    client.inspect("other");
    Node node = client.calls.router.current();
    int window = client.calls.window.size();
    var refusal =
        FakeCluster.error(Status.RESOURCE_EXHAUSTED, "LIMIT", Map.of("retry_after_ms", "10"));
    cluster.on(AcquireRequest.class, request -> request.getAttempt() == 1 ? refusal : null);
    client.holdShared("c", LONG).close();
    var acquires = cluster.calls.stream().filter(call -> call.request() instanceof AcquireRequest);
    assertEquals(1, acquires.map(FakeCluster.Call::node).distinct().count());
    assertEquals(node, client.calls.router.current());
    assertEquals(window, client.calls.window.size());
  }

  @Test
  void minimumOnTheExclusiveSideWarnsOnce() throws Exception {
    try (var log = new Log("fencepost.client")) {
      HoldOptions minimum = LONG.withAtLeast(HOUR).withReleaseOnMarkFailed();
      client.holdExclusive("without", LONG).close();
      client.hold("plain", minimum).close();
      assertInvalid(
          "atMost",
          "below",
          () -> client.holdExclusive("invalid", minimum.withAtMost(Duration.ofMinutes(1))));
      client.holdExclusive("first", minimum).close();
      client.holdExclusive("second", minimum).close();
      client.calls.warnings.flush();
      log.await(
          "the exclusive hold of first has a minimum hold, which blocks all shared holders for"
              + " that time, even if this process dies while it waits: put the minimum hold on a"
              + " separate plain lock, and take the exclusive side inside it");
      assertEquals(0, log.count("of second has"));
    }
  }

  @Test
  void finalSlashWarnsOnceForEachClientAndOnEitherSide() throws Exception {
    try (var log = new Log("fencepost.client")) {
      client.hold("plain/").close();
      client.holdShared("inner/slash").close();
      assertInvalid("owner", "order", () -> client.holdShared("invalid/", LONG.withOwner("job")));
      client.holdShared("100%/").close();
      client.holdExclusive("second/").close();
      client.calls.warnings.flush();
      log.await(
          "the shared lock 100%/ ends with a slash, so it is a different lock from 100%: only"
              + " access rules need the slash");
      cluster
          .client()
          .holdExclusive("other/", LONG.withAtLeast(HOUR).withReleaseOnMarkFailed())
          .close();
      log.await("the shared lock other/ ends with a slash");
      log.await("the exclusive hold of other/ has a minimum hold");
      assertEquals(2, log.count("ends with a slash"));
    }
  }

  @Test
  void callerQueuesForASlotAfterFourTries() throws Exception {
    cluster.on(
        AcquireRequest.class,
        request ->
            request.getWaitMs() > 0
                ? null
                : AcquireResponse.newBuilder().setHeld(Held.newBuilder().setHolder("rival")));
    client.holdShared("c", LONG);
    var ids = cluster.requests(AcquireRequest.class).stream().map(AcquireRequest::getRequestId);
    assertEquals(5, ids.distinct().count());
    assertEquals(List.of(0L), afterTokensOfLists());
    var refusal = assertThrows(NotAcquiredException.class, () -> client.holdShared("c"));
    assertEquals("c", refusal.resource());
    assertSays("rival", refusal);
  }

  @Test
  void refusalNamesTheLowestSlotHolderOfAllPages() throws Exception {
    var first = ListResponse.newBuilder().setNextPageToken("next");
    for (String other : List.of("c/shared/01", "c/shared/256")) {
      first.addGrants(cluster.grant(client.hold(other).resource()));
    }
    Lease lowest = client.hold(SLOT);
    first.addGrants(cluster.grant(client.hold("c/shared/3").resource()));
    var second = ListResponse.newBuilder().addGrants(cluster.grant(SLOT));
    cluster.on(ListRequest.class, request -> request.getPageToken().isEmpty() ? first : second);
    var refusal = assertThrows(NotAcquiredException.class, () -> client.holdExclusive("c"));
    assertEquals("c", refusal.resource());
    assertSays(lowest.holder(), refusal);
    eventually(() -> !cluster.isLocked(EXCLUSIVE));
  }

  @Test
  void higherTokenIsNotAwaited() throws Exception {
    var page = ListResponse.newBuilder();
    page.addGrantsBuilder().setResource(SLOT).getTokenBuilder().setValue(Long.MAX_VALUE);
    cluster.on(ListRequest.class, request -> page);
    client.holdExclusive("c").close();
  }

  @Test
  void eventEndsTheWaitWhileAReadHangs() throws Exception {
    startWaiter();
    cluster.on(ListRequest.class, request -> FakeCluster.SILENCE);
    awaitLists(1);
    send(events(WATCH_EVENT_KIND_RELEASED, SLOT));
    waiter.get().check();
    assertEquals(0, count(RenewRequest.class));
    eventually(cluster.watches::isEmpty);
  }

  @Test
  void waitEndsWhileAReadHangs() throws Exception {
    client.hold(SLOT);
    cluster.on(
        ListRequest.class, request -> count(WatchRequest.class) > 0 ? FakeCluster.SILENCE : null);
    var options = LONG.withWait(Duration.ofMillis(500)).withTimeout(HOUR);
    assertThrows(NotAcquiredException.class, () -> client.holdExclusive("c", options));
  }

  @Test
  void ownEndInTheSameMessageIsALoss() throws Exception {
    startWaiter();
    send(events(WATCH_EVENT_KIND_REVOKED, SLOT, EXCLUSIVE));
    assertEquals(Reason.REVOKED, failure(LeaseLostException.class).reason());
  }

  @Test
  void pendingRevocationEndsOnlyTheOwnGrant() throws Exception {
    startWaiter();
    assertTrue(cluster.requests(WatchRequest.class).get(0).getPendingRevocations());
    send(events(WATCH_EVENT_KIND_REVOCATION_PENDING, SLOT));
    awaitLists(1);
    assertFalse(waiter.isDone());
    send(events(WATCH_EVENT_KIND_REVOCATION_PENDING, EXCLUSIVE));
    assertEquals(Reason.REVOKED, failure(LeaseLostException.class).reason());
  }

  @Test
  void messageOfAnotherClusterIsALoss() throws Exception {
    startWaiter();
    var message = events(WATCH_EVENT_KIND_RELEASED, SLOT);
    message.getHeaderBuilder().setClusterId("b".repeat(32));
    send(message);
    assertEquals(Reason.UNKNOWN, failure(LeaseLostException.class).reason());
  }

  @Test
  void failedReadsAndABrokenWatchProveNothing() throws Exception {
    Lease earlier = startWaiter();
    cluster.on(ListRequest.class, request -> FakeCluster.error(Status.UNAVAILABLE, Map.of()));
    cluster.watches.get(0).onError(Status.OUT_OF_RANGE.asException());
    awaitLists(3);
    assertFalse(waiter.isDone());
    cluster.setOutage(false);
    earlier.close();
    waiter.get().check();
    assertEquals(1, count(WatchRequest.class));
  }

  @Test
  void readThatEndsTheWaitNeedsARenewal() throws Exception {
    Lease earlier = startWaiter();
    cluster.on(RenewRequest.class, request -> RenewResponse.newBuilder());
    earlier.close();
    assertEquals(Reason.UNKNOWN, failure(LeaseLostException.class).reason());
  }

  @Test
  void waiterWithoutASecondThreadStillReads() throws Exception {
    var end = new CompletableFuture<Void>();
    try {
      while (client.calls.threads.tryStartWaiter(end::join) != null) {
        // Use up the threads.
      }
      startWaiter().close();
      waiter.get().check();
    } finally {
      end.complete(null);
    }
  }

  @Test
  void suspendStartsAgainBehindTheNewerGrants() throws Exception {
    Lease earlier = startWaiter();
    Lease newer = client.hold("c/shared/8", LONG.withTtl(Duration.ofHours(24)));
    cluster.advanceMinutes(61);
    eventually(() -> count(WatchRequest.class) == 2);
    earlier.close();
    awaitLists(2);
    assertFalse(waiter.isDone());
    newer.close();
    assertTrue(waiter.get().sequencers().get(0).token() > newer.token());
  }

  @Test
  void missingRightNamesTheRule() throws Exception {
    startWaiter();
    cluster.on(ListRequest.class, request -> FakeCluster.error(Status.PERMISSION_DENIED, Map.of()));
    assertSays("read = [\"c/\"]", failure(CallFailedException.class));
    var first = assertThrows(CallFailedException.class, () -> client.holdExclusive("c"));
    assertEquals(Status.Code.PERMISSION_DENIED, first.code());
    assertSays("read = [\"c/\"]", first);
  }

  @Test
  void interruptReleasesTheGrant() throws Exception {
    startWaiter();
    thread.interrupt();
    failure(InterruptedException.class);
    eventually(cluster.watches::isEmpty);
  }

  @Test
  void shutdownDoesNotWaitForAWaiter() throws Exception {
    startWaiter();
    client.beginShutdown(HOUR).close();
    failure(ClientClosedException.class);
  }

  @Test
  void maximumBeginsAfterTheWait() throws Exception {
    Lease earlier = client.hold(EXCLUSIVE, LONG);
    var shared =
        new FutureTask<>(() -> client.holdShared("c", LONG.withAtMost(Duration.ofMinutes(5))));
    Threads.daemon("shared", shared).start();
    eventually(() -> !cluster.watches.isEmpty());
    cluster.advanceMinutes(10);
    send(events(WATCH_EVENT_KIND_EXPIRED, earlier.resource()));
    shared.get().check();
    cluster.advanceMinutes(6);
    assertEquals(
        Reason.MAXIMUM_HOLD, assertThrows(LeaseLostException.class, shared.get()::check).reason());
  }
}

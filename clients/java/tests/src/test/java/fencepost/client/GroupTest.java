package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.Held;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class GroupTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);
  private static final List<String> FOUR = List.of("a", "b", "c", "d");
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private void assertInvalid(String field, List<String> resources) {
    var error = assertThrows(InvalidArgumentException.class, () -> client.holdAll(resources));
    assertEquals(field, error.field());
  }

  /** Waits for "b" while it holds "a", and expects that the event ends this and frees both. */
  private void assertWaitEnds(Consumer<Thread> event, Class<?> expected) throws Exception {
    cluster.on(
        AcquireRequest.class,
        request -> request.getResource().equals("b") ? FakeCluster.SILENCE : null);
    var hold = new FutureTask<>(() -> client.holdAll(List.of("a", "b"), LONG));
    Thread thread = Threads.daemon("waiter", hold);
    thread.start();
    eventually(() ->
        cluster.requests(AcquireRequest.class).stream()
            .anyMatch(it -> it.getResource().equals("b")));
    event.accept(thread);
    assertInstanceOf(expected, assertThrows(ExecutionException.class, hold::get).getCause());
    eventually(() -> !cluster.isLocked("a") && !cluster.requests(WithdrawRequest.class).isEmpty());
    assertEquals("b", cluster.requests(WithdrawRequest.class).get(0).getResource());
  }

  @Test
  void badGroupSendsNothing() {
    assertInvalid("resources", null);
    assertInvalid("resources", List.of());
    assertInvalid("resources", IntStream.range(0, 65).mapToObj(String::valueOf).toList());
    assertInvalid("resource", List.of("a", "b "));
    assertEquals(List.of(), cluster.calls);
  }

  @Test
  void groupIsSortedByUtf8BytesAndSharesOneWait() throws Exception {
    cluster.on(
        AcquireRequest.class,
        request -> {
          Threads.uninterruptibly(() -> Thread.sleep(request.getWaitMs() + 1));
          return null;
        });
    client.inspect("a");
    LeaseGroup group = client.holdAll(List.of("🔒", "\uff5e", "a", "🔒"), Duration.ofMillis(200));
    assertEquals(
        List.of("a", "\uff5e", "🔒"), group.leases().stream().map(Lease::resource).toList());
    assertTrue(
        cluster.requests(AcquireRequest.class).stream()
            .allMatch(request -> request.getResource().equals("a") || request.getWaitMs() == 0));
    assertSame(group.leases().get(2), group.lease("🔒"));
    assertThrows(InvalidArgumentException.class, () -> group.lease("b"));
    group.close();
    assertThrows(LeaseLostException.class, group::check);
    assertFalse(cluster.isLocked("a") || cluster.isLocked("🔒"));
  }

  @Test
  void failedGroupHasReleasedEverything() throws Exception {
    client.hold("b");
    assertThrows(NotAcquiredException.class, () -> client.holdAll(List.of("c", "b", "a")));
    assertFalse(cluster.isLocked("a") || cluster.isLocked("c"));
    assertEquals(List.of(), requestsFor("c"));
  }

  @Test
  void interruptEndsTheWait() throws Exception {
    assertWaitEnds(Thread::interrupt, InterruptedException.class);
  }

  @Test
  void closingEndsTheWait() throws Exception {
    assertWaitEnds(thread -> client.close(), ClientClosedException.class);
  }

  @Test
  void lossOfAnEarlierLeaseEndsTheWait() throws Exception {
    assertWaitEnds(thread -> cluster.advanceMinutes(120), NotAcquiredException.class);
  }

  @Test
  void lostGroupNotifiesOnceAndRenewsItsOtherLeases() throws Exception {
    LeaseGroup group = client.holdAll(List.of("a", "b", "c"), LONG);
    var losses = new AtomicInteger();
    group.onLost(loss -> losses.incrementAndGet());
    group.lease("a").lose(Loss.REVOKED);
    group.lease("b").lose(Loss.REVOKED);
    cluster.advanceMinutes(30);
    eventually(() -> losses.get() > 0 && !cluster.requests(RenewRequest.class).isEmpty());
    assertThrows(LeaseLostException.class, group::check);
    group.lease("c").check();
    assertTrue(cluster.isLocked("c"));
    assertThrows(LeaseLostException.class, group::close);
    assertFalse(cluster.isLocked("c"));
    assertEquals(1, losses.get());
  }

  @Test
  void maximumMovesForAllLeasesAlsoIfThereWasNone() throws Exception {
    try (var nodes = new FakeCluster()) {
      var options = HoldOptions.defaults().withTtl(Duration.ofHours(1));
      LeaseGroup group = nodes.client().holdAll(List.of("a", "b"), options);
      for (int i = 0; i < 2; i++) {
        group.moveAtMost(Duration.ofMinutes(3));
        nodes.advanceMinutes(2);
        group.check();
      }
      nodes.advanceMinutes(2);
      assertThrows(LeaseLostException.class, () -> group.moveAtMost(Duration.ofMinutes(3)));
      FakeCluster.eventually(() -> !nodes.isLocked("a") && !nodes.isLocked("b"));
    }
  }

  /** Returns the first attempt of each request for a resource. */
  private List<AcquireRequest> requestsFor(String resource) {
    return cluster.requests(AcquireRequest.class).stream()
        .filter(it -> it.getResource().equals(resource) && it.getAttempt() == 1)
        .toList();
  }

  private static boolean isTry(FakeCluster.Call call, String resource) {
    return call.request() instanceof AcquireRequest request
        && request.getResource().equals(resource)
        && request.getWaitMs() == 0;
  }

  private static AcquireResponse.Builder held() {
    return AcquireResponse.newBuilder().setHeld(Held.newBuilder().setHolder("other"));
  }

  @Test
  void triesRunTogetherAndAnInterruptEndsThemAll() throws Exception {
    cluster.script = call -> isTry(call, "b") || isTry(call, "c") ? FakeCluster.SILENCE : null;
    var hold = new FutureTask<>(() -> client.holdAll(FOUR, LONG));
    Threads.daemon("waiter", hold).start();
    eventually(
        () -> FOUR.stream().noneMatch(it -> requestsFor(it).isEmpty()) && cluster.isLocked("d"));
    hold.cancel(true);
    eventually(() -> FOUR.stream().noneMatch(cluster::isLocked));
    eventually(() ->
        cluster.requests(WithdrawRequest.class).stream()
            .map(WithdrawRequest::getResource)
            .toList()
            .containsAll(List.of("b", "c")));
  }

  @Test
  void laterResourceIsFreeBeforeTheWaitAndCausesNoEvent() throws Exception {
    var events = new CopyOnWriteArrayList<Event>();
    var observed = cluster.client(options -> options.listener(events::add));
    var lockedDuringWait = new CopyOnWriteArrayList<String>();
    var hasFailed = new AtomicBoolean();
    cluster.script =
        call -> {
          if (isTry(call, "c")) {
            return held();
          } else if (call.request() instanceof AcquireRequest it && it.getResource().equals("c")) {
            FOUR.stream()
                .filter(name -> !name.equals("c") && cluster.isLocked(name))
                .forEach(lockedDuringWait::addIfAbsent);
          } else if (call.request() instanceof ReleaseRequest && !hasFailed.getAndSet(true)) {
            return FakeCluster.error(Status.UNAVAILABLE, Map.of());
          }
          return null;
        };
    LeaseGroup group = observed.holdAll(FOUR, LONG.withAtLeast(HOUR).withReleaseOnMarkFailed());
    assertEquals(List.of("a", "b"), lockedDuringWait);
    assertEquals(2, requestsFor("d").stream().map(AcquireRequest::getRequestId).distinct().count());
    List<Long> tokens = group.leases().stream().map(Lease::token).toList();
    eventually(() -> events.stream().anyMatch(it -> it.token() == tokens.get(3)));
    assertEquals(tokens, events.stream().map(Event::token).filter(it -> it != 0).toList());
  }

  @Test
  void holdDoesNotWaitIfItCannotGiveAResourceBack() {
    cluster.script =
        call -> {
          if (call.request() instanceof ReleaseRequest it && it.getResource().equals("d")) {
            return FakeCluster.error(Status.PERMISSION_DENIED, Map.of());
          }
          return isTry(call, "c") ? held() : null;
        };
    assertThrows(CallFailedException.class, () -> client.holdAll(FOUR, LONG));
    assertEquals(1, requestsFor("c").size());
  }

  @Test
  void tryBeyondAQuotaIsRepeatedInItsTurn() throws Exception {
    var quota = FakeCluster.error(Status.RESOURCE_EXHAUSTED, "LIMIT", Map.of());
    cluster.script = call -> isTry(call, "c") ? quota : null;
    client.holdAll(FOUR, LONG).check();
    assertEquals(2, requestsFor("c").size());
  }

  @Test
  void tryOutlastsTheTimeoutDuringAWait() throws Exception {
    var outage = FakeCluster.error(Status.UNAVAILABLE, Map.of("retry_after_ms", "100"));
    var attempts = new AtomicInteger();
    cluster.script = call -> isTry(call, "c") && attempts.incrementAndGet() == 1 ? outage : null;
    client.holdAll(FOUR, LONG.withTimeout(Duration.ofMillis(50))).check();
    assertTrue(attempts.get() > 1);
  }
}

package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import io.grpc.Context;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

@Timeout(120)
class CallTest {
  private static final String OTHER = "b".repeat(32);
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private static Status.Code failure(Executable call) {
    return assertThrows(CallFailedException.class, call).code();
  }

  @Test
  void shortCallDoesNotShortenTheSurvey() throws Exception {
    FakeCluster.assumeIntactContexts();
    var hadLonger = new AtomicBoolean();
    cluster.script =
        call -> {
          if (Context.current().getDeadline().timeRemaining(TimeUnit.MILLISECONDS) > 300) {
            hadLonger.set(true);
          }
          return FakeCluster.SILENCE;
        };
    var hasty = cluster.client(options -> options.timeout(Duration.ofMillis(200)));
    FakeCluster.eventually(() -> {
      assertEquals(Status.Code.DEADLINE_EXCEEDED, failure(() -> hasty.inspect("r")));
      return hadLonger.get();
    });
  }

  @Test
  void retriesOverloadOnlyAfterTheGivenTime() throws Exception {
    cluster.on(
        InspectRequest.class, request -> FakeCluster.error(Status.RESOURCE_EXHAUSTED, Map.of()));
    assertEquals(Status.Code.RESOURCE_EXHAUSTED, failure(() -> client.inspect("r")));
    var first = new AtomicBoolean(true);
    cluster.on(
        InspectRequest.class,
        request ->
            request.getResource().equals("s") && first.getAndSet(false)
                ? FakeCluster.error(Status.RESOURCE_EXHAUSTED, Map.of("retry_after_ms", "300"))
                : null);
    Deadline earliest = Deadline.after(300);
    client.inspect("s");
    assertTrue(earliest.hasPassed());
  }

  @Test
  void retriesTheRateLimitOfAProxyAlsoInCleanup() throws Exception {
    cluster.script =
        call ->
            cluster.requests(call.request().getClass()).size() <= 2
                ? Status.RESOURCE_EXHAUSTED.asException()
                : null;
    client.hold("r").close();
    FakeCluster.eventually(() -> !cluster.isLocked("r"));
  }

  @Test
  void endsAtTheTimeout() {
    cluster.script = call -> FakeCluster.SILENCE;
    var impatient = cluster.client(options -> options.timeout(Duration.ofMillis(50)));
    Deadline late = Deadline.after(30_000);
    assertEquals(Status.Code.DEADLINE_EXCEEDED, failure(() -> impatient.hold("r")));
    assertFalse(late.hasPassed());
  }

  @Test
  void backoffGrowsByRounds() {
    var backoff = new Backoff(500);
    var down = new CallFailedException(Status.UNAVAILABLE, "");
    for (long longest : new long[] {30, 30, 60, 60, 120, 120, 240, 240, 480, 480, 500, 500}) {
      long pause = backoff.pauseAfter(down, 2);
      assertTrue(pause > longest / 2 && pause <= longest);
    }
    backoff.pauseAfter(new CallFailedException(Status.DEADLINE_EXCEEDED, ""), 2);
    assertEquals(500, backoff.attemptMs());
    backoff.pauseAfter(down, 2);
    assertEquals(1_000, backoff.attemptMs());
  }

  @Test
  void refusalsOfAnIsolatedNodeDoNotKeepTheTimeoutShort() {
    var backoff = new Backoff(500);
    var refusal = CallFailedException.of(null, FakeCluster.error(Status.UNAVAILABLE, Map.of()));
    for (long expected : new long[] {500, 1_000, 2_000}) {
      backoff.pauseAfter(refusal, 2);
      backoff.pauseAfter(new CallFailedException(Status.DEADLINE_EXCEEDED, ""), 2);
      assertEquals(expected, backoff.attemptMs());
    }
  }

  @Test
  void followsLeaderHints() throws Exception {
    for (int node : new int[] {1, 0}) {
      cluster.leader = cluster.address(node);
      var expected =
          new FakeCluster.Call(node, InspectRequest.newBuilder().setResource("r" + node).build());
      Deadline deadline = Deadline.after(60_000);
      while (!cluster.calls.contains(expected)) {
        assertFalse(deadline.hasPassed());
        client.inspect("r" + node);
      }
    }
  }

  @Test
  void ignoresHintsToAFailedNodeForFiveSeconds() {
    var channels = NetworkChannels.create(ClientOptions.defaults());
    var router = new Router(List.of(cluster.address(0)), channels, null, null);
    Node node = router.nodes().get(0);
    router.failed(node, 0);
    router.close();
    assertTrue(node.avoided.remainingMs() + node.avoided.elapsedMs() >= 5_000);
  }

  @Test
  void skipsNodeWithoutCluster() throws Exception {
    cluster.ids.set(0, "");
    assertEquals(FakeCluster.FLOOR + 1, client.hold("r").token());
  }

  @Test
  void refusesAnotherClusterThanTheRequiredOne() {
    var pinned = cluster.client(options -> options.clusterId(OTHER));
    assertEquals(Status.Code.FAILED_PRECONDITION, failure(() -> pinned.hold("r")));
    assertEquals(List.of(), cluster.requests(AcquireRequest.class));
  }

  @Test
  void onlyAPinnedClientPointsToTheRunbook() throws Exception {
    String old = cluster.ids.get(0);
    var running = cluster.client(options -> options.clusterId(old));
    running.inspect("r");
    cluster.ids.replaceAll(id -> OTHER);
    String end =
        " belongs to cluster %s, not to %s; if the cluster was created again,".formatted(OTHER, old)
            + " see \"Pinned applications\" in docs/repairing-a-cluster.md";
    for (var pinned : List.of(running, cluster.client(options -> options.clusterId(old)))) {
      String message = assertThrows(CallFailedException.class, () -> pinned.hold("r")).getMessage();
      assertTrue(message.startsWith("different clusters: ") && message.endsWith(end), message);
    }

    cluster.ids.set(0, old);
    String message = assertRefusedSoon(client).getMessage();
    assertTrue(message.matches("different clusters: .*, not to \\p{XDigit}{32}"), message);
  }

  @Test
  void renewalOfAPinnedClientPointsToTheRunbook() throws Exception {
    String old = cluster.ids.get(0);
    var pinned = cluster.client(options -> options.clusterId(old).timeout(Duration.ofSeconds(5)));
    try (Lease lease = pinned.hold("r", HoldOptions.defaults().withTtl(Duration.ofHours(1)))) {
      cluster.ids.replaceAll(id -> OTHER);
      Executable renew = () -> lease.extend(Duration.ofDays(1));
      // A call reports its last attempt, which the deadline may have cut short.
      FakeCluster.eventually(
          () -> assertThrows(CallFailedException.class, renew).getMessage().contains("Pinned app"));
      cluster.ids.replaceAll(id -> old);
    }
  }

  @Test
  void requiredClusterWaitsForNoOtherEndpoint() throws Exception {
    cluster.script = call -> call.node() == 1 ? FakeCluster.SILENCE : null;
    // Otherwise, no trial could take less than 200 ms.
    Deadline trials = Deadline.after(60_000);
    Deadline grace;
    do {
      assertFalse(trials.hasPassed(), "each first call has waited");
      var pinned = cluster.client(options -> options.clusterId(cluster.ids.get(0)));
      grace = Deadline.after(190);
      pinned.inspect("r");
    } while (grace.hasPassed());
  }

  @Test
  void requiredClusterStillComparesALateStatus() throws Exception {
    var proceed = new CompletableFuture<Object>();
    cluster.ids.set(1, OTHER);
    cluster.script = call -> call.node() == 1 ? proceed.join() : null;
    var pinned = cluster.client(options -> options.clusterId(cluster.ids.get(0)));
    try {
      pinned.inspect("r");
    } finally {
      proceed.complete(null);
    }
    assertRefusedSoon(pinned);
  }

  private static CallFailedException assertRefusedSoon(FencepostClient caller) {
    Executable repeat =
        () -> {
          for (Deadline end = Deadline.after(60_000); !end.hasPassed(); ) {
            caller.inspect("r");
          }
        };
    var refusal = assertThrows(CallFailedException.class, repeat);
    assertEquals(Status.Code.FAILED_PRECONDITION, refusal.code());
    return refusal;
  }

  @Test
  void requiredClusterCallsALeaderWhoseStatusIsMissing() throws Exception {
    cluster.leader = cluster.address(1);
    cluster.script =
        call ->
            call.node() == 1 && call.request() instanceof StatusRequest
                ? FakeCluster.SILENCE
                : null;
    var pinned = cluster.client(options -> options.clusterId(cluster.ids.get(0)));
    pinned.inspect("r");
    // The client follows a hint only once it has a connection.
    FakeCluster.eventually(() -> cluster.calls.stream().anyMatch(call -> call.node() == 1));
    pinned.inspect("r");
    pinned.inspect("r");
    assertEquals(1, cluster.lastNode(InspectRequest.class));
  }

  @Test
  void requiredClusterRenewsAndReleasesDespiteAConflict() throws Exception {
    cluster.ids.set(1, OTHER);
    FencepostClient pinned;
    Lease lease;
    Deadline inTime;
    // On a slow machine, the late Status can time out, and then reveals no conflict.
    do {
      var proceed = new CompletableFuture<Object>();
      cluster.forgetLocks();
      cluster.script = call -> call.node() == 1 ? proceed.join() : null;
      pinned = cluster.client(options -> options.clusterId(cluster.ids.get(0)));
      inTime = Deadline.after(Calls.ATTEMPT_MS / 2);
      try {
        lease = pinned.hold("r", HoldOptions.defaults().withTtl(Duration.ofHours(1)));
      } finally {
        proceed.complete(null);
      }
    } while (inTime.hasPassed());
    assertRefusedSoon(pinned);
    lease.extend(Duration.ofHours(1));

    // The first Release fails over to the other cluster, whose refusal must not end the cleanup.
    cluster.on(
        ReleaseRequest.class,
        request -> {
          if (cluster.lastNode(ReleaseRequest.class) == 1) {
            return FakeCluster.error(Status.PERMISSION_DENIED, Map.of());
          }
          boolean isFirst = cluster.requests(ReleaseRequest.class).size() == 1;
          return isFirst ? FakeCluster.error(Status.UNAVAILABLE, Map.of()) : null;
        });
    lease.close();
    assertFalse(cluster.isLocked("r"));
    assertTrue(cluster.requests(ReleaseRequest.class).size() >= 3);
  }

  @Test
  void skipsAnotherClusterWhileTheKnownOneAnswers() throws Exception {
    Lease lease = client.hold("r", HoldOptions.defaults().withTtl(Duration.ofHours(1)));
    cluster.ids.set(cluster.lastNode(AcquireRequest.class), OTHER);
    assertEquals(lease.token(), client.inspect("r").token().orElseThrow());
    lease.check();
  }

  @Test
  void skipsAnotherService() throws Exception {
    client.inspect("r");
    int taken = cluster.lastNode(InspectRequest.class);
    cluster.script = call -> call.node() == taken ? Status.UNIMPLEMENTED.asException() : null;
    client.inspect("r");
    assertEquals(1 - taken, cluster.lastNode(InspectRequest.class));
  }

  @Test
  void followsNewClusterOnlyIfItsTokensAreHigher() throws Exception {
    Lease old = client.hold("r");
    cluster.forgetLocks();
    cluster.lastToken.set(5);
    cluster.ids.replaceAll(id -> OTHER);
    assertEquals(Status.Code.FAILED_PRECONDITION, failure(() -> client.inspect("r")));
    cluster.lastToken.set(2 * FakeCluster.FLOOR);
    assertTrue(client.hold("r").token() > old.token());
    assertThrows(LeaseLostException.class, old::check);
  }
}

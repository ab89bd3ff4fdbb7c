package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import io.grpc.Context;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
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
  void ignoresHintsToAFailedNodeForFiveSeconds() {
    var channels = NetworkChannels.create(ClientOptions.defaults());
    var router = new Router(List.of(cluster.address(0)), channels, null, null);
    Node node = router.nodes().get(0);
    router.failed(node, 0);
    router.close();
    assertTrue(node.avoided.remainingMs() + node.avoided.elapsedMs() >= 5_000);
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
  void skipsAnotherClusterWhileTheKnownOneAnswers() throws Exception {
    Lease lease = client.hold("r", HoldOptions.defaults().withTtl(Duration.ofHours(1)));
    cluster.ids.set(cluster.lastNode(AcquireRequest.class), OTHER);
    assertEquals(lease.token(), client.inspect("r").token().orElseThrow());
    lease.check();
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

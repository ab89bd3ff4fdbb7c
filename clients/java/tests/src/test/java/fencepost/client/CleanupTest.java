package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import io.grpc.Context;
import io.grpc.Status;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class CleanupTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final Log log = new Log("fencepost.client");

  @AfterEach
  void stop() {
    cluster.close();
    log.close();
  }

  /** Use it with elect, which outlasts the timeout on a slow machine. */
  private FencepostClient hastyClient(int failedMax) {
    return cluster.client(options -> {
      options.failedCleanupMax = failedMax;
      return options.timeout(Duration.ofMillis(200));
    });
  }

  private static void closeWithoutWaiting(AutoCloseable lease) throws Exception {
    Thread.currentThread().interrupt();
    lease.close();
    assertTrue(Thread.interrupted());
  }

  @Test
  void releaseOutlastsAnOutageAndWarnsWithTheName() throws Exception {
    Lease lease = hastyClient(10).elect("invoices", HOUR);
    cluster.setOutage(true);
    lease.close();
    log.await("cannot release invoices yet");
    cluster.setOutage(false);
    eventually(() -> !cluster.isLocked("invoices"));
  }

  @Test
  void callerThatWaitsReturnsAfterItsFirstWarning() throws Exception {
    var options = HOUR.withWait(Duration.ofMinutes(1));
    LeaseGroup group = hastyClient(10).holdAll(List.of("last/a", "last/b"), options);
    cluster.setOutage(true);
    Deadline handlerWait = Deadline.after(1_000);
    group.close();
    // On a stalled machine, the caller stops waiting for the log.
    assertTrue(log.count("cannot release last/") == 1 || handlerWait.hasPassed());
    cluster.advanceMs(10_000);
    log.await("1 more warning of this kind, for last/");
    cluster.setOutage(false);
  }

  @Test
  void outageRetriesOneRequestAtATime() throws Exception {
    var names = IntStream.range(0, 20).mapToObj(n -> "r" + n).toList();
    LeaseGroup group = client.holdAll(names, HOUR);
    cluster.on(ReleaseRequest.class, request -> FakeCluster.error(Status.UNAVAILABLE, Map.of()));
    Deadline start = Deadline.after(0);
    closeWithoutWaiting(group);
    eventually(() -> cluster.requests(ReleaseRequest.class).size() >= names.size() + 5);
    // A pause lasts at least 22 ms.
    long retries = cluster.requests(ReleaseRequest.class).size() - names.size();
    assertTrue(retries <= 1 + start.elapsedMs() / 22, retries + " retries");
    cluster.setOutage(false);
    eventually(() -> names.stream().noneMatch(cluster::isLocked));
  }

  @Test
  void fullQueueGivesUpTheLockThatExpiresFirst() throws Exception {
    var hasty = hastyClient(1);
    Lease later = hasty.elect("later", HOUR);
    Lease sooner = hasty.hold("sooner", HOUR.withWait(Duration.ofMinutes(1)));
    cluster.setOutage(true);
    sooner.close();
    later.close();
    log.await("gave up releasing sooner");
    cluster.setOutage(false);
    eventually(() -> !cluster.isLocked("later"));
    assertEquals(0, log.count("gave up releasing later"));
  }

  @Test
  void retriesEndWhenTheLockHasExpired() throws Exception {
    var options = HoldOptions.defaults().withTtl(Duration.ofMillis(100));
    var hasty = hastyClient(10);
    hasty.elect("warm").close();
    cluster.script = call -> FakeCluster.error(Status.UNAVAILABLE, Map.of("effect", "unknown"));
    assertThrows(
        CallFailedException.class,
        () -> hasty.hold("brief", options.withWait(Duration.ofMillis(800))));
    log.await("gave up releasing brief");
  }

  @Test
  void closingDuringAnOutageNamesTheResource() throws Exception {
    var hasty = hastyClient(10);
    Lease lease = hasty.elect("left/behind", HOUR);
    cluster.setOutage(true);
    lease.close();
    Thread.currentThread().interrupt();
    hasty.close();
    assertTrue(Thread.interrupted());
    log.await("gave up releasing left/behind");
  }

  @Test
  void closingDuringAnOutageCountsTheOtherResources() throws Exception {
    var hasty = hastyClient(100);
    var names = IntStream.range(0, 30).mapToObj(n -> "many/" + n).toList();
    LeaseGroup group = hasty.holdAll(names, HOUR.withWait(Duration.ofMinutes(1)));
    cluster.setOutage(true);
    closeWithoutWaiting(group);
    hasty.close();
    log.await("29 more warnings of this kind");
    eventually(() -> log.count("gave up releasing many/") == 2);
  }

  @Test
  void closingWaitsWhileReleasesComplete() throws Exception {
    var hasty = cluster.client(options -> options.timeout(Duration.ofSeconds(1)));
    var groups = new ArrayList<LeaseGroup>();
    for (int group = 0; group < 8; group++) {
      String prefix = "slow/" + group + "/";
      var names = IntStream.range(0, 64).mapToObj(n -> prefix + n).toList();
      groups.add(hasty.holdAll(names, HOUR.withWait(Duration.ofMinutes(1))));
    }
    cluster.commitMs = 250; // With 32 releases at a time, all take 4 s.
    List<Lease> leases = groups.stream().flatMap(group -> group.leases().stream()).toList();
    leases.forEach(lease -> lease.markClosed(0));
    hasty.close();
    assertEquals(0, leases.stream().map(Lease::resource).filter(cluster::isLocked).count());
    assertEquals(0, log.count("gave up releasing slow/"));
  }

  @Test
  void releaseThatWaitsBehindOthersCausesNoWarning() throws Exception {
    var options = HOUR.withWait(Duration.ofMinutes(1)).withTimeout(Duration.ofMillis(400));
    var names = IntStream.range(0, 64).mapToObj(n -> "queued/" + n).toList();
    client.hold("earlier").close();
    LeaseGroup group = client.holdAll(names, options);
    cluster.commitMs = 300;
    group.close();
    eventually(() -> names.stream().noneMatch(cluster::isLocked));
    assertEquals(0, log.count("queued/"));
  }

  @Test
  @Timeout(50)
  void cancelledCallerDoesNotWaitForTheTimeout() throws Exception {
    FakeCluster.assumeIntactContexts();
    Lease interrupted = client.hold("a", HOUR);
    Lease expired = client.hold("b", HOUR);
    cluster.setOutage(true);
    closeWithoutWaiting(interrupted);
    var context = Context.ROOT.withCancellation();
    context.cancel(null);
    context.run(expired::close);
    cluster.setOutage(false);
    eventually(() -> !cluster.isLocked("a") && !cluster.isLocked("b"));
  }

  @Test
  void grantThatCannotBeClaimedIsReleased() throws Exception {
    cluster.script =
        call -> {
          if (call.request() instanceof AcquireRequest request) {
            var response = cluster.acquire(request);
            response.getGrantedBuilder().setReplayed(true);
            return response;
          }
          return call.request() instanceof RenewRequest
              ? FakeCluster.error(Status.PERMISSION_DENIED, Map.of())
              : null;
        };
    var error = assertThrows(CallFailedException.class, () -> client.hold("r", HOUR));
    assertTrue(error.canHaveHadEffect());
    eventually(() -> !cluster.isLocked("r"));
    assertEquals(List.of(), cluster.requests(WithdrawRequest.class));
  }

  @Test
  void unknownOutcomeIsWithdrawnEvenAfterALaterRefusal() throws Exception {
    cluster.on(
        AcquireRequest.class,
        request -> {
          cluster.acquire(request);
          return request.getAttempt() == 1
              ? Status.UNAVAILABLE.asException()
              : FakeCluster.error(Status.PERMISSION_DENIED, Map.of());
        });
    assertTrue(
        assertThrows(CallFailedException.class, () -> client.hold("r", HOUR)).canHaveHadEffect());
    eventually(() -> !cluster.isLocked("r"));
  }

  @Test
  void callWithoutEffectNeedsNoCleanup() throws Exception {
    client.inspect("r");
    cluster.on(
        AcquireRequest.class, request -> FakeCluster.error(Status.PERMISSION_DENIED, Map.of()));
    assertFalse(assertThrows(CallFailedException.class, () -> client.hold("r")).canHaveHadEffect());
    cluster.on(InspectRequest.class, request -> Status.DATA_LOSS.asException());
    assertFalse(
        assertThrows(CallFailedException.class, () -> client.inspect("r")).canHaveHadEffect());
    client.close();
    assertFalse(
        assertThrows(ClientClosedException.class, () -> client.hold("r")).canHaveHadEffect());
    assertEquals(List.of(), cluster.requests(WithdrawRequest.class));
  }

  @Test
  void requestToAStoppedClusterHasNoEffect() throws Exception {
    var options = ClientOptions.defaults().endpoints(cluster.address(0));
    try (var own = FencepostClient.create(options.timeout(Duration.ofMillis(200)))) {
      own.elect("r").close();
      cluster.close();
      // The first attempts may still find the old connection.
      eventually(
          () -> !assertThrows(CallFailedException.class, () -> own.hold("r")).canHaveHadEffect());
    }
  }
}

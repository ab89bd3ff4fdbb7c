package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.LeaseLostException.Reason;
import fencepost.v1.IssuerOuterClass.Ended;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;

/** A holder learns why it has lost its lock. */
@Timeout(120)
class LossTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private static Reason reason(Executable call) {
    return assertThrows(LeaseLostException.class, call).reason();
  }

  private static CompletableFuture<LeaseLostException> lossOf(Lease lease) {
    var lost = new CompletableFuture<LeaseLostException>();
    lease.onLost(lost::complete);
    return lost;
  }

  private void endGrants(EndedHow how) {
    var ended = Ended.newBuilder().setHow(how);
    cluster.script =
        call -> {
          if (call.request() instanceof RenewRequest) {
            return RenewResponse.newBuilder()
                .addOutcomes(RenewOutcome.newBuilder().setEnded(ended));
          }
          return call.request() instanceof ReleaseRequest
              ? ReleaseResponse.newBuilder().setEnded(ended)
              : null;
        };
  }

  @ParameterizedTest
  @CsvSource({
    "EXPIRED,expired",
    "REVOKED,revoked",
    "SUPERSEDED,superseded",
    "RELEASED,released",
    "UNSPECIFIED,unknown"
  })
  void renewalReportsWhatTheClusterSaid(String how, String reason) throws Exception {
    Lease lease = client.hold("r", HOUR);
    endGrants(EndedHow.valueOf("ENDED_HOW_" + how));
    cluster.advanceMinutes(20);
    assertEquals(reason, lossOf(lease).get().reason().toString());
    assertEquals(reason, reason(lease::close).toString());
  }

  @Test
  void endsInThisProcessHaveTheirReasons() throws Exception {
    Lease closed = client.hold("closed", HOUR);
    closed.close();
    assertEquals(Reason.RELEASED, reason(closed::check));
    Lease detached = client.hold("detached", HOUR);
    detached.detach(Duration.ofHours(1));
    assertEquals(Reason.RELEASED, reason(detached::check));
    LeaseGroup limited = client.holdAll(List.of("a", "b"), HOUR);
    limited.moveAtMost(Duration.ZERO);
    assertEquals(Reason.MAXIMUM_HOLD, reason(limited::check));
    Lease open = client.hold("open", HOUR);
    client.close();
    assertEquals(Reason.CLOSED, reason(open::check));
  }

  @Test
  void eventHasTheReason() throws Exception {
    var lost = new CompletableFuture<Throwable>();
    Listener listener =
        event -> {
          if (event.kind() == Event.Kind.LOST) {
            lost.complete(event.error());
          }
        };
    cluster.client(options -> options.listener(listener)).elect("r", HOUR);
    cluster.advanceMinutes(60);
    assertEquals(Reason.NOT_RENEWED, ((LeaseLostException) lost.get()).reason());
  }

  @ParameterizedTest
  @EnumSource(names = {"REVOKED", "SUPERSEDED"})
  void endOfEachKindOfHoldReportsAnEviction(Reason reason) throws Exception {
    endGrants(EndedHow.valueOf("ENDED_HOW_" + reason.name()));
    assertEquals(reason, reason(client.hold("r", HOUR)::close));
    assertEquals(reason, reason(client.holdSlot("s", 1, HOUR)::close));
    assertEquals(reason, reason(client.holdAll(List.of("a", "b"), HOUR)::close));
    assertEquals(
        reason,
        reason(
            client.hold("m", HOUR.withAtLeast(Duration.ofHours(1)).withReleaseOnMarkFailed())
                ::close));
  }

  @ParameterizedTest
  @EnumSource(names = {"ENDED_HOW_EXPIRED", "ENDED_HOW_UNSPECIFIED"})
  void releaseReportsNoEndThatCameAfterTheWork(EndedHow how) throws Exception {
    endGrants(how);
    client.hold("r", HOUR).close();
  }

  @Test
  void closeAfterFailedDetachReportsNothing() throws Exception {
    Lease lease = client.hold("r", HOUR);
    endGrants(EndedHow.ENDED_HOW_SUPERSEDED);
    assertEquals(Reason.SUPERSEDED, reason(() -> lease.detach(Duration.ofHours(1))));
    lease.close();
  }

  @Test
  void resumeOfRunningHolderSupersedesItInMemory() throws Exception {
    try (var memory = MemoryCluster.isolated()) {
      Lease lease = memory.client().hold("r", HOUR.withOwner("job"));
      FencepostClient other = memory.client();
      other.resume(other.ticketOf("r", "job").orElseThrow());
      assertEquals(Reason.SUPERSEDED, reason(lease::close));
    }
  }

  @Test
  void lossNamesTheLastFailureBeforeTheStalls() throws Exception {
    Lease lease = client.hold("r", HOUR);
    cluster.on(RenewRequest.class, request -> Status.UNAVAILABLE.asException());
    cluster.advanceMinutes(30);
    eventually(() -> lease.renewalFailure != null);
    assertTrue(lease.renewalFailure.getMessage().contains("FENCEPOST_ENDPOINTS"));
    cluster.advanceMinutes(30);
    var loss = assertThrows(LeaseLostException.class, lease::check);
    assertEquals(Reason.NOT_RENEWED, loss.reason());
    String message = loss.getMessage();
    assertTrue(
        message.matches(".*this process was stalled for 3\\d{3}\\.\\d s.*longer TTL.*"), message);
    assertTrue(
        message.matches(
            ".* in time: the last renewal failed: .*UNAVAILABLE.*; this process was .*"),
        message);
  }

  @Test
  void timeoutDuringStallBlamesNoNode() {
    var timeout = new CallFailedException(Status.DEADLINE_EXCEEDED, "node-1 is late");
    String message = Loss.notRenewed(timeout, 2_000, 3_000).description();
    String cause = "in time: the last renewal timed out, because of the stall or an outage";
    assertTrue(message.contains(cause + "; this process was stalled for 2.0 s"), message);
    assertFalse(message.contains("node-1"), message);
    assertEquals(
        "it was not renewed in time: the last renewal failed: node-1 is late",
        Loss.notRenewed(timeout, 0, 3_000).description());
  }

  @Test
  void stallWithoutAFailureIsTheOnlyCause() {
    String message = Loss.notRenewed(null, 2_000, 3_000).description();
    assertTrue(message.startsWith("it was not renewed in time: this process was stalled"), message);
    assertFalse(message.contains("the last renewal"), message);
  }

  @Test
  void lossNamesNoFailureBeforeTheLastRenewalOrAfterTheDeadline() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var failure = new CallFailedException(Status.UNAVAILABLE, "node-1 is down");
    long beforeRenewal = System.nanoTime();
    lease.renewalFailed(failure, beforeRenewal);
    cluster.advanceMinutes(30);
    eventually(() -> lease.renewalFailure == null);
    lease.renewalFailed(failure, beforeRenewal);
    cluster.advanceMinutes(60);
    lease.renewalFailed(failure, System.nanoTime());
    String message = assertThrows(LeaseLostException.class, lease::check).getMessage();
    assertFalse(message.contains("node-1"), message);
  }

  @Test
  void stallBeforeTheLastRenewalDoesNotExplainAnOutage() throws Exception {
    Lease lease = client.hold("r", HOUR);
    cluster.on(
        RenewRequest.class,
        request -> {
          cluster.setOutage(true);
          var response = cluster.renew(request);
          response.getOutcomesBuilder(0).getRenewedBuilder().setLeaseMs(500);
          return response;
        });
    cluster.advanceMinutes(30);
    LeaseLostException loss = lossOf(lease).get();
    assertEquals(Reason.NOT_RENEWED, loss.reason());
    assertFalse(loss.getMessage().contains("stalled"), loss::getMessage);
  }

  @Test
  void stallsIncludeThePresentOneAndNoShortDelays() {
    long hourMs = 3_600_000;
    var stalls = new Stalls(cluster.clock());
    for (var lateAndTotal :
        List.of(Map.entry(249, 0), Map.entry(250, 250), Map.entry(900, 1_150))) {
      stalls.noteSleep(hourMs);
      cluster.advanceMs(hourMs + lateAndTotal.getKey());
      assertEquals((long) lateAndTotal.getValue(), stalls.totalMs());
    }
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import io.grpc.Context;
import io.grpc.Status;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class LeaseTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  @Test
  void renewsInBatchesThroughAnyErrorAndSetsNoTtl() throws Exception {
    var leases = new ArrayList<Lease>();
    for (int i = 0; i < 410; i++) {
      leases.add(client.hold("r" + i, HOUR));
    }
    var first = new AtomicBoolean(true);
    cluster.on(
        RenewRequest.class,
        request ->
            first.getAndSet(false)
                ? FakeCluster.error(Status.FAILED_PRECONDITION, Map.of())
                : null);
    cluster.advanceMinutes(30);
    eventually(() -> leases.stream().allMatch(lease -> lease.remaining().toMinutes() > 40));
    List<RenewRequest> renewals = cluster.requests(RenewRequest.class);
    assertEquals(400, renewals.stream().mapToInt(RenewRequest::getItemsCount).max().orElseThrow());
    assertTrue(
        renewals.stream()
            .flatMap(request -> request.getItemsList().stream())
            .allMatch(item -> item.getTtlMs() == 0));
    cluster.advanceMinutes(40);
    leases.forEach(Lease::check);
  }

  @Test
  void deniedRenewalLosesOnlyItsLeaseAndSaysWhy() throws Exception {
    Lease denied = client.hold("denied", HOUR);
    var others = List.of(client.hold("a", HOUR), client.hold("b", HOUR), client.hold("c", HOUR));
    cluster.on(
        RenewRequest.class,
        request ->
            request.getItemsList().contains(denied.grant)
                ? FakeCluster.error(Status.PERMISSION_DENIED, Map.of())
                : null);
    cluster.advanceMinutes(30);
    eventually(() -> others.stream().allMatch(lease -> lease.remaining().toMinutes() > 40));
    eventually(() -> denied.renewalFailure != null);
    cluster.advanceMinutes(40);
    others.forEach(Lease::check);
    String loss = assertThrows(LeaseLostException.class, denied::check).getMessage();
    assertTrue(loss.contains("PERMISSION_DENIED"), loss);
  }

  @Test
  void countsFromTheRequest() throws Exception {
    var first = new AtomicBoolean(true);
    cluster.on(
        AcquireRequest.class,
        request -> {
          cluster.advanceMinutes(first.getAndSet(false) ? 10 : 0);
          return null;
        });
    Lease lease = client.hold("r", HOUR);
    cluster.advanceMinutes(50);
    assertThrows(LeaseLostException.class, lease::check);
    assertTrue(cluster.isLocked("r"));
    assertThrows(LeaseLostException.class, lease::close);
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void claimedLeaseCountsFromTheClaim() throws Exception {
    cluster.script =
        call -> {
          if (call.request() instanceof AcquireRequest request) {
            var response = cluster.acquire(request);
            response.getGrantedBuilder().setAfterWait(true).setLeaseMs(2_000);
            return response;
          }
          if (call.request() instanceof RenewRequest request) {
            var response = cluster.renew(request);
            cluster.advanceMinutes(2);
            return response;
          }
          return null;
        };
    Lease lease = client.hold("r", HOUR.withWait(Duration.ofHours(1)));
    assertTrue(lease.remaining().toMinutes() < 58, lease.remaining()::toString);
  }

  @Test
  void suspendIsReportedEvenIfAnotherCallbackBlocks() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var lost = new CompletableFuture<LeaseLostException>();
    lease.onLost(loss -> lost.join());
    lease.onLost(lost::complete);
    cluster.advanceMinutes(60);
    assertEquals(LeaseLostException.Reason.NOT_RENEWED, lost.get().reason());
    var late = new CompletableFuture<LeaseLostException>();
    lease.onLost(late::complete);
    assertEquals(lost.get().getMessage(), late.get().getMessage());
  }

  @Test
  void lateRenewalDoesNotRevive() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var answered = new AtomicBoolean();
    cluster.on(
        RenewRequest.class,
        request -> {
          var response = cluster.renew(request);
          cluster.advanceMinutes(31);
          answered.set(true);
          return response;
        });
    cluster.advanceMinutes(30);
    eventually(() -> answered.get() && !lease.renewing);
    assertThrows(LeaseLostException.class, lease::check);
  }

  @Test
  void endedGrantIsLostAtTheNextRenewal() throws Exception {
    var lost = new CompletableFuture<LeaseLostException>();
    client.hold("r", HOUR).onLost(lost::complete);
    cluster.forgetLocks();
    cluster.advanceMinutes(20);
    assertEquals("the lock on r is lost: it has expired", lost.get().getMessage());
  }

  @Test
  void lossDoesNotHideTheErrorOfTheBlock() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var error =
        assertThrows(
            IOException.class,
            () -> {
              try (lease) {
                cluster.advanceMinutes(60);
                throw new IOException();
              }
            });
    assertInstanceOf(LeaseLostException.class, error.getSuppressed()[0]);
  }

  @Test
  void closingWaitsForTheReleaseAtTheTimeLimit() throws Exception {
    client.hold("r", HOUR.withAtMost(Duration.ofMinutes(5)));
    var first = new AtomicBoolean(true);
    cluster.on(
        ReleaseRequest.class, request -> first.getAndSet(false) ? FakeCluster.SILENCE : null);
    cluster.advanceMinutes(10);
    eventually(() -> !first.get());
    client.close();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void failedReleaseIsNoError() throws Exception {
    Lease lease = client.hold("r", HOUR);
    cluster.on(
        ReleaseRequest.class, request -> FakeCluster.error(Status.PERMISSION_DENIED, Map.of()));
    lease.close();
    assertThrows(LeaseLostException.class, lease::check);
  }

  @Test
  void releasesOnInterruptedThreadInCancelledContext() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var context = Context.ROOT.withCancellation();
    context.cancel(null);
    Thread.currentThread().interrupt();
    context.run(lease::close);
    assertTrue(Thread.interrupted());
    eventually(() -> !cluster.isLocked("r"));
  }
}

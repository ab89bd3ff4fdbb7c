package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class ClosingTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client =
      cluster.client(options -> options.timeout(Duration.ofHours(1)));

  @AfterEach
  void stop() {
    cluster.close();
  }

  /** Closes the client on another thread, and returns when it has asked the holder to stop. */
  private static CompletableFuture<Void> beginClosing(FencepostClient client, Lease lease)
      throws Exception {
    var lost = new CompletableFuture<LeaseLostException>();
    lease.onLost(lost::complete);
    var closed =
        CompletableFuture.runAsync(client::close, task -> Threads.daemon("closer", task).start());
    assertEquals(LeaseLostException.Reason.CLOSED, lost.get().reason());
    return closed;
  }

  @Test
  void renewsThroughFailuresUntilTheWorkStops() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var closed = beginClosing(client, lease);
    assertThrows(LeaseLostException.class, lease::check);
    assertThrows(ClientClosedException.class, () -> client.hold("new"));
    cluster.setOutage(true);
    cluster.advanceMinutes(25);
    eventually(() -> cluster.requests(RenewRequest.class).size() > 2);
    cluster.setOutage(false);
    eventually(() -> cluster.remainingMinutes("r") == 60);
    assertFalse(closed.isDone());
    assertThrows(LeaseLostException.class, lease::close);
    closed.get();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void workThatOutlastsTheTimeoutExpiresWithOneWarning() throws Exception {
    var hasty = cluster.client(options -> options.timeout(Duration.ofMillis(200)));
    Lease lease = hasty.elect("slow", HOUR);
    try (var log = new Log("fencepost.client")) {
      beginClosing(hasty, lease).get();
      assertThrows(LeaseLostException.class, lease::close);
      log.await("the holder of slow has outlasted the shutdown");
      assertEquals(0, log.count("releasing slow"));
    }
    assertFalse(lease.isRenewed());
    assertEquals(List.of(), cluster.requests(ReleaseRequest.class));
  }

  @Test
  void waitsForAThreadThatClosesManyLeasesInTurn() throws Exception {
    var hasty = cluster.client(options -> options.timeout(Duration.ofSeconds(1)));
    var leases = new ArrayList<Lease>();
    for (int n = 0; n < 20; n++) {
      leases.add(hasty.elect("r" + n, HOUR));
    }
    cluster.commitMs = 100;
    var closed = beginClosing(hasty, leases.get(0));
    for (Lease lease : leases) {
      assertThrows(LeaseLostException.class, lease::close);
      assertFalse(cluster.isLocked(lease.resource()), lease::resource);
    }
    closed.get();
  }

  @Test
  void doesNotWaitForItsCallerButRenewsAndReleasesItsLease() throws Exception {
    Lease lease = client.hold("r", HOUR);
    client.close();
    cluster.advanceMinutes(25);
    eventually(() -> !cluster.requests(RenewRequest.class).isEmpty());
    assertTrue(cluster.isLocked("r"));
    assertThrows(LeaseLostException.class, lease::close);
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void leaseOfItsCallerExpiresAfterTheTimeout() throws Exception {
    var hasty = cluster.client(options -> options.timeout(Duration.ofMillis(200)));
    Lease lease = hasty.elect("own", HOUR);
    try (var log = new Log("fencepost.client")) {
      hasty.close();
      log.await("the holder of own has outlasted the shutdown");
    }
    assertThrows(LeaseLostException.class, lease::close);
    assertEquals(List.of(), cluster.requests(ReleaseRequest.class));
  }

  @Test
  void waitsForRevokedWorkAndThenReleasesDespiteTheMinimum() throws Exception {
    Lease revoked =
        client.hold("r", HOUR.withAtLeast(Duration.ofMinutes(5)).withReleaseOnMarkFailed());
    revoked.lose(Loss.REVOKED);
    Lease other = client.hold("other", HOUR);
    var closed = beginClosing(client, other);
    assertThrows(LeaseLostException.class, other::close);
    assertTrue(revoked.isInUse() && cluster.isLocked("r"));
    assertFalse(closed.isDone());
    assertThrows(LeaseLostException.class, revoked::close);
    closed.get();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void doesNotWaitForARevokedLeaseAfterItsDeadline() throws Exception {
    client.hold("r", HOUR).lose(Loss.REVOKED);
    cluster.advanceMinutes(60);
    CompletableFuture.runAsync(client::close).get();
    assertEquals(List.of(), cluster.requests(ReleaseRequest.class));
  }

  @Test
  void awaitedWorkMayCloseTheClientToo() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var closed = beginClosing(client, lease);
    client.close();
    assertThrows(LeaseLostException.class, lease::close);
    closed.get();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void maximumStillEndsTheWork() throws Exception {
    Lease lease = client.hold("r", HOUR.withAtMost(Duration.ofMinutes(5)));
    var closed = beginClosing(client, lease);
    cluster.advanceMinutes(5);
    closed.get();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void workThatStopsEndsItsMinimum() throws Exception {
    Lease lease =
        client.hold("r", HOUR.withAtLeast(Duration.ofMinutes(5)).withReleaseOnMarkFailed());
    var closed = beginClosing(client, lease);
    assertThrows(LeaseLostException.class, lease::close);
    closed.get();
    assertFalse(cluster.isLocked("r"));
  }
}

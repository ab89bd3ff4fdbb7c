package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import io.grpc.Status;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class MemoryClusterTest {
  private final MemoryCluster cluster = MemoryCluster.isolated("test");
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  @Test
  void occupiedResourceIsBusyUntilItIsRevoked() throws Exception {
    long token = cluster.occupy("r");
    assertThrows(NotAcquiredException.class, () -> client.hold("r"));
    assertThrows(NotAcquiredException.class, () -> client.hold("r", Duration.ofMillis(20)));
    var waiter = new FutureTask<>(() -> client.elect("r"));
    Threads.daemon("waiter", waiter).start();
    while (client.inspect("r").waiters() == 0) {
      Thread.sleep(1);
    }
    cluster.revoke("r");
    assertTrue(waiter.get().token() > token);
    assertEquals(Optional.of("test"), waiter.get().sequencer().issuer());
  }

  @Test
  void plainHoldIsRefusedWhileASharedLockOfItsNameIsInUse() throws Exception {
    try (Lease shared = client.holdShared("a");
        ExclusiveLease exclusive = client.holdExclusive("b")) {
      for (String name : List.of("a", "b")) {
        var refusal = assertThrows(CallFailedException.class, () -> client.elect(name));
        assertTrue(refusal.getMessage().contains("is in use as a shared lock"));
        assertFalse(refusal.isTemporary() || refusal.canHaveHadEffect());
      }
      shared.check();
      exclusive.check();
    }
    List.of(
            "a/shared/x",
            "a/shared/01",
            "a/shared/256",
            "a/exclusive/x",
            "a/b/exclusive",
            "a/exclusive/shared/0")
        .forEach(cluster::occupy);
    client.hold("a").close();
  }

  @Test
  void ignoresAPinnedClusterId() throws Exception {
    var options = ClientOptions.fromEnv(Map.of("FENCEPOST_CLUSTER_ID", "b".repeat(32)));
    long token = cluster.client(options).hold("r").token();
    assertEquals(token, client.inspect("r").token().orElseThrow());
  }

  @Test
  void outageGivesNoAdviceOnAddresses() {
    var impatient = cluster.client(ClientOptions.defaults().timeout(Duration.ofSeconds(1)));
    cluster.setAvailable(false);
    String message =
        assertThrows(CallFailedException.class, () -> impatient.inspect("r")).getMessage();
    assertFalse(message.contains("FENCEPOST_ENDPOINTS"), message);
  }

  @Test
  void occupyTakesAHeldResourceAheadOfItsWaiters() throws Exception {
    Lease lease = client.hold("r");
    var waiter = new FutureTask<>(() -> client.elect("r"));
    Threads.daemon("waiter", waiter).start();
    while (client.inspect("r").waiters() == 0) {
      Thread.sleep(1);
    }
    long first = cluster.occupy("r");
    assertThrows(LeaseLostException.class, lease::check);
    assertThrows(LeaseLostException.class, lease::close);
    long second = cluster.occupy("r");
    assertTrue(lease.token() < first && first < second);
    assertEquals(Optional.of(second), client.inspect("r").token());
    assertEquals(1, client.inspect("r").waiters());
    cluster.revoke("r");
    assertTrue(waiter.get().token() > second);
  }

  @Test
  void revokedLeaseIsLostImmediately() throws Exception {
    Lease lease = client.holdSlot("s", 1);
    var lost = new CompletableFuture<LeaseLostException>();
    lease.onLost(lost::complete);
    cluster.revoke("s/slots/0");
    assertThrows(LeaseLostException.class, lease::check);
    assertEquals("the lock on s/slots/0 is lost: it was revoked", lost.get().getMessage());
    cluster.client().holdSlot("s", 1).close();
  }

  @Test
  void waiterGetsTheLockAfterTheMinimum() throws Exception {
    Deadline minimum = Deadline.after(150);
    client
        .hold(
            "r",
            HoldOptions.defaults().withAtLeast(Duration.ofMillis(151)).withReleaseOnMarkFailed())
        .close();
    cluster.client().elect("r").close();
    assertTrue(minimum.hasPassed());
  }

  @Test
  void isolatedTokensAreBelowRealOnesAndIncreaseAcrossClusters() throws Exception {
    long start = System.currentTimeMillis() * 1_000 - 1_700_000_000_000_000L;
    long first = cluster.occupy("r");
    assertTrue(start <= first && first < start + 3_600_000_000L);
    try (var other = MemoryCluster.isolated()) {
      Lease second = other.client().hold("r");
      assertEquals(Optional.of("memory"), second.sequencer().issuer());
      assertTrue(second.token() > first);
    }
  }

  @Test
  void followerReadsTheAddressOfTheLeader() throws Exception {
    Holders holders = client.holders("leader");
    assertEquals(Optional.empty(), holders.next());
    var next = new FutureTask<>(holders::next);
    Threads.daemon("follower", next).start();
    Lease lease = cluster.client(ClientOptions.defaults().holder("10.0.0.7:8080")).elect("leader");
    CurrentHolder leader = next.get().orElseThrow();
    assertEquals(lease.token(), leader.token());
    assertEquals("10.0.0.7:8080", leader.holder().substring(0, leader.holder().lastIndexOf(':')));
    lease.close();
    assertEquals(Optional.empty(), holders.next());
  }

  @Test
  void watchOfAPrefixMissesNoChangeAfterItsList() {
    var node = new MemoryNode("memory", System::nanoTime);
    node.occupy("s/0", token -> {});
    var watch = WatchRequest.newBuilder().setPrefix("s/");
    node.handle(
        ListRequest.getDefaultInstance(),
        page ->
            watch.getAfterBuilder().setIndex(((ListResponse) page).getHeader().getAppliedIndex()));
    var messages = new ArrayList<Object>();
    node.handle(watch.build(), messages::add);
    node.occupy("other", token -> {});
    node.revoke("s/0", token -> {});
    assertEquals("s/0", ((WatchResponse) messages.get(1)).getEvents(0).getResource());
    node.handle(watch.build(), messages::add);
    assertEquals(Status.OUT_OF_RANGE, messages.get(2));
    node.setAvailable(false); // ends the watch
  }
}

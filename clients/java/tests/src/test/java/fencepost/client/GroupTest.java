package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class GroupTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);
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
}

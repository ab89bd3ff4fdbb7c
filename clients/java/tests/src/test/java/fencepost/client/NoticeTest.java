package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.InvalidArgumentException;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A holder knows how much time it has, and hears in time that it must stop. */
@Timeout(120)
class NoticeTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private static final Duration NOTICE = Duration.ofMinutes(20);
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final Semaphore notified = new Semaphore(0);

  @AfterEach
  void stop() {
    cluster.close();
  }

  private void assertWaiting(Notice notice) {
    notice.tick();
    assertEquals(Set.of(notice), client.renewer.notices);
  }

  private void assertNotifiedOnce() throws InterruptedException {
    notified.acquire();
    assertNoFurtherNotice();
  }

  private void assertNoFurtherNotice() throws InterruptedException {
    eventually(client.renewer.notices::isEmpty);
    // Callbacks start in order, so this gives an earlier one its time.
    var later = new CountDownLatch(1);
    assertTrue(client.renewer.tryCallback(later::countDown));
    later.await();
    assertEquals(0, notified.availablePermits());
  }

  @Test
  void remainingEndsAtTheDeadlineOrTheMaximum() throws Exception {
    LeaseGroup group = client.holdAll(List.of("a", "b"), HOUR);
    cluster.advanceMinutes(10);
    assertEquals(Duration.ofMinutes(50).minusMillis(100), group.remaining());
    group.lease("b").moveAtMost(Duration.ofMinutes(8));
    cluster.advanceMinutes(5);
    assertEquals(Duration.ofMinutes(3), group.remaining());
    cluster.advanceMinutes(4);
    assertEquals(Duration.ZERO, group.remaining());
    assertEquals(40, group.lease("a").remaining().toMinutes());
    group.lease("a").close();
    assertEquals(Duration.ZERO, group.lease("a").remaining());
  }

  @Test
  void noticeComesInAnOutageAndRenewalsContinueWhileItBlocks() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var blocked = new Semaphore(0);
    Notice notice =
        lease.onRunningOut(
            NOTICE,
            () -> {
              notified.release();
              blocked.acquireUninterruptibly();
            });
    cluster.advanceMinutes(30);
    eventually(() -> lease.remaining().toMinutes() > 40);
    cluster.setOutage(true);
    cluster.advanceMinutes(39);
    assertWaiting(notice);
    cluster.advanceMinutes(2);
    assertNotifiedOnce();
    cluster.setOutage(false);
    eventually(() -> lease.remaining().toMinutes() > 40);
    blocked.release();
    lease.close();
  }

  @Test
  void noticeMovesWithTheMaximumInBothDirections() throws Exception {
    Lease lease = client.hold("r", HOUR.withAtMost(Duration.ofMinutes(25)));
    Notice notice = lease.onRunningOut(NOTICE, notified::release);
    lease.moveAtMost(Duration.ofHours(2));
    cluster.advanceMinutes(10);
    assertWaiting(notice);
    lease.moveAtMost(Duration.ofMinutes(19));
    assertNotifiedOnce();
    lease.onRunningOut(NOTICE, notified::release);
    assertNotifiedOnce();
    lease.close();
  }

  @Test
  void lossOfOneLeaseNotifiesItsGroupOnce() throws Exception {
    LeaseGroup group = client.holdAll(List.of("a", "b", "c"), HOUR);
    assertWaiting(group.onRunningOut(Duration.ZERO, notified::release));
    group.lease("b").lose(Loss.REVOKED);
    assertNotifiedOnce();
    group.lease("c").lose(Loss.REVOKED);
    assertNoFurtherNotice();
  }

  @Test
  void closingTheClientNotifiesEarlierAndLaterCallbacks() throws Exception {
    Lease lease = client.hold("r", HOUR);
    lease.onRunningOut(NOTICE, notified::release);
    client.close();
    assertNotifiedOnce();
    lease.onRunningOut(NOTICE, notified::release);
    assertNotifiedOnce();
  }

  @Test
  void closeDetachAndCancellationForgetTheCallback() throws Exception {
    Lease closed = client.hold("closed", HOUR);
    closed.onRunningOut(NOTICE, notified::release);
    closed.close();
    closed.onRunningOut(NOTICE, notified::release);
    Lease detached = client.hold("detached", HOUR);
    detached.onRunningOut(NOTICE, notified::release);
    detached.detach(Duration.ofHours(1));
    client.hold("open", HOUR).onRunningOut(NOTICE, notified::release).close();
    assertNoFurtherNotice();
    cluster.advanceMinutes(60);
    assertNoFurtherNotice();
  }

  @Test
  void noticeThatHealthyLeasesWouldReachIsRefused() throws Exception {
    Lease lease = client.hold("r", HOUR);
    Duration longest = Duration.ofMillis(2_398_900);
    for (Duration notice :
        List.of(Duration.ofNanos(-1), longest.plusMillis(1), Duration.ofDays(1L << 40))) {
      var error =
          assertThrows(
              InvalidArgumentException.class, () -> lease.onRunningOut(notice, notified::release));
      assertEquals("notice", error.field());
      assertTrue(error.getMessage().contains("2398900 ms with a TTL of 3600000 ms"));
    }
    assertWaiting(lease.onRunningOut(longest, notified::release));
  }

  @Test
  void halfOfTheShortestTtlIsValid() throws Exception {
    try (var memory = MemoryCluster.isolated()) {
      Lease lease = memory.client().elect("r", HOUR.withTtl(Duration.ofMillis(100)));
      lease.onRunningOut(Duration.ofMillis(50), notified::release).close();
    }
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import java.time.Duration;
import java.time.InstantSource;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

@Timeout(120)
class ScheduledJobTest {
  private static final Duration MINUTE = Duration.ofMinutes(1);
  private static final HoldOptions MINIMUM =
      HoldOptions.defaults().withAtLeast(Duration.ofMinutes(10));
  private static final HoldOptions JOB = MINIMUM.withReleaseOnMarkFailed();
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private static HoldOptions job(boolean keep) {
    return keep ? MINIMUM.withKeepAfterFailure(true) : JOB;
  }

  private static String invalidField(Executable call) {
    return assertThrows(InvalidArgumentException.class, call).field();
  }

  @Test
  void badLimitsNameTheirField() {
    assertEquals("atLeast", invalidField(() -> JOB.withAtLeast(Duration.ofMillis(99))));
    assertEquals("atLeast", invalidField(() -> JOB.withAtLeast(Duration.ofHours(25))));
    assertEquals("atMost", invalidField(() -> HoldOptions.defaults().withAtMost(Duration.ZERO)));
    assertEquals("atMost", invalidField(() -> client.hold("r", JOB.withAtMost(MINUTE))));
    var withoutMinimum = HoldOptions.defaults().withKeepAfterFailure(true);
    assertEquals("keepAfterFailure", invalidField(() -> client.hold("r", withoutMinimum)));
    assertEquals("atLeast", invalidField(() -> client.elect("r", MINIMUM)));
    assertEquals("block", invalidField(() -> client.hold("r", MINIMUM, null)));
    assertEquals("block", invalidField(() -> client.holdCall("r", MINIMUM, null)));
    assertEquals(List.of(), cluster.calls);
  }

  @Test
  void holdWithoutAMinimumCannotGainOne() throws Exception {
    try (Lease lease = client.hold("r")) {
      assertEquals("atLeast", invalidField(() -> lease.moveAtLeast(MINUTE)));
    }
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void schedulersWithDifferentClocksRunOnceInEachPeriod() throws Exception {
    var late =
        cluster.client(options -> {
          options.wallClock = InstantSource.offset(cluster.clock(), Duration.ofMinutes(-3));
          return options;
        });
    var options = JOB.withTtl(Duration.ofHours(2));
    for (int period = 0; period < 3; period++) {
      client.hold("hourly", options).close();
      cluster.advanceMinutes(3);
      var refusal = assertThrows(NotAcquiredException.class, () -> late.hold("hourly", options));
      assertEquals("hourly", refusal.resource());
      cluster.advanceMinutes(57);
    }
  }

  @Test
  void minimumCoversACrashAndAllKindsOfHold() throws Exception {
    client.holdSlot("s", 1, JOB).close();
    client.holdAll(List.of("a", "b"), JOB).close();
    client.elect("open", JOB);
    client.close();
    assertEquals(600_000, cluster.requests(AcquireRequest.class).get(0).getTtlMs());
    assertEquals(List.of(), cluster.requests(ReleaseRequest.class));
    assertTrue(Stream.of("s/slots/0", "a", "b", "open").allMatch(cluster::isLocked));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void lossEndsTheMinimumUnlessItIsKept(boolean keep) throws Exception {
    Lease lease = client.hold("r", job(keep));
    lease.lose(Loss.notRenewed(null, 0, lease.ttlMs));
    assertThrows(LeaseLostException.class, lease::close);
    assertEquals(keep, cluster.isLocked("r"));

    LeaseGroup group = client.holdAll(List.of("a", "b"), job(keep));
    group.lease("b").lose(Loss.REVOKED);
    assertThrows(LeaseLostException.class, group::close);
    assertEquals(keep, cluster.isLocked("a"));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void failureEndsTheMinimumUnlessItIsKept(boolean keep) throws Exception {
    HoldOptions options = job(keep);
    try (Lease lease = client.hold("r", options);
        Lease slot = client.holdSlot("s", 1, options);
        LeaseGroup group = client.holdAll(List.of("a", "b"), options);
        ExclusiveLease exclusive = client.holdExclusive("x", options)) {
      lease.markFailed();
      slot.markFailed();
      group.markFailed();
      exclusive.markFailed();
      assertTrue(cluster.isLocked("r"));
    }
    for (String resource : List.of("r", "s/slots/0", "a", "b", "x/exclusive")) {
      assertEquals(keep, cluster.isLocked(resource), resource);
    }
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void maximumCountsAsAFailure(boolean keep) throws Exception {
    Lease hung = client.hold("hung", job(keep));
    hung.moveAtMost(Duration.ZERO);
    eventually(() -> !hung.isInUse());
    assertThrows(LeaseLostException.class, hung::close);
    assertEquals(keep, cluster.isLocked("hung"));
  }

  @Test
  void lastRenewalIsFinishedOnlyAfterTheWork() throws Exception {
    client.hold("returned", JOB).close();
    client.hold("hung", MINIMUM.withKeepAfterFailure(true)).moveAtMost(Duration.ZERO);
    eventually(() -> cluster.requests(RenewRequest.class).size() == 2);
    var sent = cluster.requests(RenewRequest.class).stream();
    assertEquals(List.of(true, false), sent.map(it -> it.getItems(0).getFinished()).toList());
  }

  @Test
  void groupThatDidNotStartKeepsNothing() throws Exception {
    client.hold("b");
    var refusal =
        assertThrows(NotAcquiredException.class, () -> client.holdAll(List.of("a", "b"), JOB));
    assertEquals("b", refusal.resource());
    eventually(() -> !cluster.isLocked("a"));
  }

  @Test
  void maximumOfAGroupDoesNotCountItsWait() throws Exception {
    cluster.on(
        AcquireRequest.class,
        request -> {
          cluster.advanceMinutes(request.getResource().equals("b") ? 2 : 0);
          return null;
        });
    var options = HoldOptions.defaults().withTtl(Duration.ofHours(1)).withAtMost(MINUTE);
    client.holdAll(List.of("a", "b"), options).check();
    cluster.advanceMinutes(1);
    eventually(() -> !cluster.isLocked("a") && !cluster.isLocked("b"));
  }

  @Test
  void hungJobIsNotifiedWellBeforeTheRelease() throws Exception {
    var lost = new CompletableFuture<LeaseLostException>();
    var options = HoldOptions.defaults().withTtl(Duration.ofHours(1)).withAtMost(MINUTE);
    client.hold("r", options).onLost(lost::complete);
    Deadline notice = Deadline.after(100);
    cluster.advanceMinutes(1);
    eventually(() -> !cluster.isLocked("r"));
    assertTrue(notice.hasPassed());
    assertEquals("the lock on r is lost: its time limit has passed", lost.get().getMessage());
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static java.util.concurrent.CompletableFuture.delayedExecutor;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Holds that run their work as a block. */
@Timeout(120)
class BlockTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions JOB = HoldOptions.defaults().withAtLeast(HOUR);
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private List<String> held() {
    return client.list("").map(LiveGrant::resource).toList();
  }

  private String ticket() throws Exception {
    return client.hold("t").detach(HOUR);
  }

  @Test
  void eachKindReturnsItsResultAndKeepsItsMinimum() throws Exception {
    assertEquals("r", client.holdCall("r", JOB, Lease::resource));
    assertEquals("l", client.electCall("l", JOB, Lease::resource));
    assertEquals("t", client.resumeCall(ticket(), JOB, Lease::resource));
    assertEquals("s/slots/0", client.holdSlotCall("s", 1, JOB, Lease::resource));
    assertEquals("a", client.holdAllCall(List.of("a", "b"), JOB, it -> it.lease("a").resource()));
    assertEquals("x", client.holdExclusiveCall("x", JOB, ExclusiveLease::name));
    assertEquals(List.of("a", "b", "l", "r", "s/slots/0", "t", "x/exclusive"), held());
  }

  private static void crash(Object lease) {
    throw new StackOverflowError();
  }

  @Test
  void eachKindReleasesAfterAnError() {
    var error = StackOverflowError.class;
    assertThrows(error, () -> client.hold("r", JOB, BlockTest::crash));
    assertThrows(error, () -> client.elect("l", JOB, BlockTest::crash));
    assertThrows(error, () -> client.resume(ticket(), JOB, BlockTest::crash));
    assertThrows(error, () -> client.holdSlot("s", 1, JOB, BlockTest::crash));
    assertThrows(error, () -> client.holdAll(List.of("a", "b"), JOB, BlockTest::crash));
    assertThrows(error, () -> client.holdExclusive("x", JOB, BlockTest::crash));
    assertEquals(List.of(), held());
  }

  private static void closeAndFail(AutoCloseable lease) throws Exception {
    try (lease) {
      throw new IOException("the disk is full");
    }
  }

  @Test
  void failureEndsTheMinimumAlsoIfTheBlockHasClosedItsLease() {
    var error = IOException.class;
    assertThrows(error, () -> client.hold("r", JOB, BlockTest::closeAndFail));
    assertThrows(error, () -> client.holdAll(List.of("a", "b"), JOB, BlockTest::closeAndFail));
    assertThrows(error, () -> client.holdExclusive("x", JOB, BlockTest::closeAndFail));
    HoldOptions once = JOB.withKeepAfterFailure(true);
    assertThrows(error, () -> client.hold("once", once, BlockTest::closeAndFail));
    assertEquals(List.of("once"), held());
  }

  // The throws clause shows that the compiler has inferred no wider exception.
  @Test
  void checkedExceptionKeepsItsTypeAndPrecedesALoss()
      throws NotAcquiredException, InterruptedException {
    var failure = new IOException("the disk is full");
    IOException caught = null;
    try {
      client.hold(
          "r",
          JOB,
          lease -> {
            cluster.revoke("r");
            throw failure;
          });
    } catch (IOException e) {
      caught = e;
    }
    assertSame(failure, caught);
    assertInstanceOf(LeaseLostException.class, failure.getSuppressed()[0]);
  }

  @Test
  void blockThatReturnsAfterAnInterruptHasFailed() throws Exception {
    assertThrows(
        InterruptedException.class,
        () -> client.hold("r", JOB, lease -> Thread.currentThread().interrupt()));
    assertFalse(Thread.interrupted());
    eventually(() -> held().isEmpty());
  }

  @Test
  void interruptedBlockDoesNotWaitThroughAnOutage() {
    assertThrows(
        InterruptedException.class,
        () ->
            client.hold(
                "r",
                HoldOptions.defaults().withTimeout(HOUR),
                lease -> {
                  cluster.setAvailable(false);
                  throw new InterruptedException();
                }));
    assertFalse(Thread.interrupted());
    cluster.setAvailable(true);
  }

  @Test
  void interruptedJobWaitsForItsReleaseSoThatTheRetryRuns() {
    var recovery = new CompletableFuture<Void>();
    recovery.thenRunAsync(() -> cluster.setAvailable(true), delayedExecutor(1, SECONDS));
    long start = System.nanoTime();
    assertThrows(
        InterruptedException.class,
        () ->
            client.hold(
                "r",
                JOB.withTimeout(HOUR),
                lease -> {
                  cluster.setAvailable(false);
                  recovery.complete(null);
                  throw new InterruptedException();
                }));
    assertTrue(System.nanoTime() - start >= SECONDS.toNanos(1));
    assertFalse(Thread.interrupted());
    assertEquals(List.of(), held());
  }

  @Test
  void refusalOfANestedHoldIsNotThatOfTheOuterOne() throws Exception {
    cluster.occupy("inner");
    var busy =
        assertThrows(
            NestedHoldException.class,
            () -> client.hold("outer", JOB, lease -> client.hold("inner")));
    assertEquals("inner", assertInstanceOf(NotAcquiredException.class, busy.getCause()).resource());
    assertTrue(busy.isTemporary());

    String ticket = ticket();
    var used =
        assertThrows(
            NestedHoldException.class,
            () -> client.resume(ticket, JOB, lease -> client.resume(ticket)));
    assertInstanceOf(TicketRefusedException.class, used.getCause());
    assertFalse(used.isTemporary());
    assertEquals(List.of("inner"), held());
  }

  @Test
  void lossThatOnlyTheEndRevealsReleasesTheWholeGroup() throws Exception {
    var loss =
        assertThrows(
            LeaseLostException.class,
            () ->
                client.holdAll(
                    List.of("a", "b"),
                    JOB,
                    group -> {
                      Lease first = group.lease("a");
                      String ticket =
                          new Ticket("a", first.holder(), first.token(), "memory").toJson();
                      cluster.client().resume(ticket).close();
                      group.check();
                    }));
    assertEquals(LeaseLostException.Reason.SUPERSEDED, loss.reason());
    assertEquals(List.of(), held());
  }
}

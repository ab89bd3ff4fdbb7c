package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

@Timeout(120)
class NotAcquiredTest {
  private static final Duration BRIEF = Duration.ofMillis(20);
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final BlockingQueue<String> reasons = new LinkedBlockingQueue<>();
  private final FencepostClient client = observed(cluster.client());

  private FencepostClient observed(FencepostClient plain) {
    plain.wrapListener(none ->
        event -> {
          if (!event.reason().isEmpty()) {
            reasons.add(event.reason());
          }
        });
    return plain;
  }

  @AfterEach
  void stop() {
    cluster.setAvailable(true);
    cluster.close();
  }

  @Test
  void reasonTellsABusyLockFromAnOutage() throws Exception {
    cluster.occupy("r");
    assertThrows(NotAcquiredException.class, () -> client.hold("r", BRIEF));
    assertEquals("busy", reasons.take());
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> client.hold("r"));
    assertEquals("other", reasons.take());

    cluster.setAvailable(false);
    var hasty = observed(cluster.client(ClientOptions.defaults().timeout(BRIEF)));
    for (Executable hold : holds(hasty)) {
      assertThrows(CallFailedException.class, hold);
      assertEquals("unavailable", reasons.take());
    }
  }

  private static List<Executable> holds(FencepostClient by) {
    return List.of(
        () -> by.hold("r"),
        () -> by.hold("r", BRIEF),
        () -> by.holdAll(List.of("a", "r")),
        () -> by.holdSlot("r", 1, BRIEF));
  }

  @Test
  void outageEndsLeasesButNotElectionsAndWatches() throws Exception {
    cluster.occupy("r");
    Holders holders = client.holders("r");
    var occupant = holders.next();
    var options =
        HoldOptions.defaults().withTtl(Duration.ofSeconds(4)).withWait(Duration.ofHours(1));
    var group = new FutureTask<>(() -> client.holdAll(List.of("a", "r"), options));
    var election = new FutureTask<>(() -> client.elect("r"));
    var watch = new FutureTask<>(holders::next);
    List.of(group, election, watch).forEach(task -> Threads.daemon("waiter", task).start());
    while (client.inspect("r").waiters() < 2) {
      Thread.sleep(1);
    }
    cluster.setAvailable(false);
    cluster.revoke("r");
    assertTrue(
        assertThrows(ExecutionException.class, group::get)
            .getMessage()
            .contains("not renewed in time"));
    assertEquals("unavailable", reasons.take());
    assertFalse(election.isDone() || watch.isDone());
    cluster.setAvailable(true);
    election.get().check();
    assertNotEquals(occupant, watch.get());
  }

  @Test
  void onlyANestedHoldNamesItsOwnClient() throws Exception {
    client.hold("r");
    client.holdSlot("r", 1);
    for (var by : List.of(client, cluster.client())) {
      for (Executable hold : holds(by)) {
        String message = assertThrows(NotAcquiredException.class, hold).getMessage();
        assertEquals(by == client, message.contains("this client already holds r"), message);
      }
    }
  }

  @Test
  void competingThreadsAreNoNestedHold() throws Exception {
    var other = new FutureTask<>(() -> List.of(client.hold("r"), client.holdSlot("r", 1)));
    Threads.daemon("other", other).start();
    other.get();
    for (Executable hold : holds(client)) {
      String message = assertThrows(NotAcquiredException.class, hold).getMessage();
      assertFalse(message.contains("reentrant"), message);
    }
  }

  @Test
  void candidateReportsEachTimeoutOfAnOutageAndWarnsOnce() throws Exception {
    try (var log = new Log("fencepost.client")) {
      cluster.occupy("r");
      cluster.setAvailable(false);
      var hasty = HoldOptions.defaults().withTimeout(BRIEF);
      var election = new FutureTask<>(() -> client.elect("r", hasty));
      Threads.daemon("candidate", election).start();
      for (int i = 0; i < 5; i++) {
        assertEquals("unavailable", reasons.take());
      }
      log.await("the candidate for r cannot reach the cluster");
      assertEquals(1, log.count("the candidate for r"));

      // The events stop with the outage, and the next one has a new warning.
      while (log.count("the candidate for r") == 1) {
        cluster.setAvailable(true);
        while (reasons.poll(300, MILLISECONDS) != null) {
          assertFalse(election.isDone());
        }
        cluster.setAvailable(false);
        for (int i = 0; i < 5; i++) {
          assertEquals("unavailable", reasons.take());
        }
        client.calls.warnings.flush();
      }
      cluster.setAvailable(true);
      cluster.revoke("r");
      election.get().check();
    }
  }

  @Test
  void timeoutOfOneHoldLimitsAllItsCallsAtFrozenNodes() throws Exception {
    try (var nodes = new FakeCluster()) {
      var remote = nodes.client(options -> options.timeout(Duration.ofHours(1)));
      var hasty = HoldOptions.defaults().withTimeout(BRIEF).withWait(BRIEF);
      nodes.script = call -> FakeCluster.SILENCE;
      assertThrows(CallFailedException.class, () -> remote.hold("first", hasty));
      nodes.script = call -> null;
      remote.inspect("r");
      var brief = hasty.withTimeout(Duration.ofMillis(300));
      Lease closed = holdPatiently(remote, "closed", brief);
      Lease detached = holdPatiently(remote, "detached", brief);
      nodes.script = call -> FakeCluster.SILENCE;
      assertThrows(CallFailedException.class, () -> remote.hold("r", hasty));
      assertThrows(CallFailedException.class, () -> remote.holdSlot("r", 2, hasty));
      assertThrows(CallFailedException.class, () -> remote.holdAll(List.of("a", "b"), hasty));
      var closing = new FutureTask<>(closed::close, null);
      Threads.daemon("closing", closing).start();
      assertThrows(CallFailedException.class, () -> detached.detach(Duration.ofHours(1)));
      closing.get();
    }
  }

  /** A busy machine can miss a short timeout. */
  private static Lease holdPatiently(FencepostClient by, String prefix, HoldOptions options)
      throws Exception {
    for (int n = 0; ; n++) {
      try {
        return by.hold(prefix + n, options);
      } catch (CallFailedException e) {
        assertEquals(Status.Code.DEADLINE_EXCEEDED, e.code());
      }
    }
  }

  @Test
  void mixedVersionsAreNoOutage() {
    var failure =
        CallFailedException.of(
            null, Status.INTERNAL.withCause(new AbstractMethodError()).asException());
    assertTrue(failure.getMessage().contains("grpc-bom"));
    assertFalse(failure.isOutage());
  }

  @Test
  void nestedElectionWarns() throws Exception {
    try (var log = new Log("fencepost.client")) {
      var nested = new FutureTask<>(() -> List.of(client.elect("r"), client.elect("r")));
      Threads.daemon("nested", nested).start();
      log.await("this client already holds r");
    }
  }

  @Test
  void argumentThatANodeRefusesIsNoEvent() throws Exception {
    try (var nodes = new FakeCluster()) {
      var remote = observed(nodes.client());
      nodes.on(
          AcquireRequest.class,
          request ->
              request.getResource().equals("bad")
                  ? FakeCluster.error(Status.INVALID_ARGUMENT, Map.of())
                  : null);
      assertThrows(CallFailedException.class, () -> remote.hold("bad"));
      remote.hold("r");
      assertThrows(NotAcquiredException.class, () -> remote.hold("r"));
      assertEquals("busy", reasons.take());
    }
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import io.grpc.Status;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;

/** A client with a required cluster id, whose endpoints lead to another cluster for a while. */
@Timeout(120)
class ConflictTest {
  private static final String OWN = "a".repeat(32);
  private static final String OTHER = "b".repeat(32);

  /** How a node stops answering for the other cluster. */
  enum Ending {
    RETURNS,
    HAS_NO_CLUSTER,
    STOPS,
    FREEZES
  }

  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client(options -> options.clusterId(OWN));

  @AfterEach
  void stop() {
    cluster.close();
  }

  static void awaitOldEvidence(FencepostClient client) throws InterruptedException {
    eventually(() -> !client.calls.cluster.hasRecentConflict());
  }

  private static void assertRefused(Executable call) {
    var refusal = assertThrows(CallFailedException.class, call);
    assertEquals(Status.Code.FAILED_PRECONDITION, refusal.code());
    assertTrue(refusal.getMessage().contains("Pinned applications"), refusal::getMessage);
  }

  /** Waits for the first Status at both nodes, so that a later call must reveal the conflict. */
  private void connect() throws InterruptedException {
    client.inspect("r");
    for (Node node : client.calls.router.nodes()) {
      node.status(60_000).join();
    }
  }

  private void beginConflict() throws InterruptedException {
    cluster.ids.replaceAll(id -> OTHER);
    awaitRefusal(client);
  }

  /** Repeats a call until both nodes have answered. On a busy machine, one Status may time out. */
  private static void awaitRefusal(FencepostClient pinned) throws InterruptedException {
    eventually(() -> {
      assertRefused(() -> pinned.inspect("r"));
      return pinned.calls.router.nodes().stream().allMatch(node -> node.isForeign);
    });
  }

  private long count(int node, Class<?> type) {
    return cluster.calls.stream()
        .filter(call -> call.node() == node && type.isInstance(call.request()))
        .count();
  }

  @ParameterizedTest
  @EnumSource
  void firstCallWorksAfterTheConflict(Ending ending) throws Exception {
    connect();
    beginConflict();
    var unused = cluster.client(options -> options.clusterId(OWN));
    awaitRefusal(unused);
    cluster.ids.set(1, OWN);
    switch (ending) {
      case RETURNS -> cluster.ids.set(0, OWN);
      case HAS_NO_CLUSTER -> cluster.ids.set(0, "");
      case STOPS -> cluster.goAway(0);
      default -> cluster.script = call -> call.node() == 0 ? FakeCluster.SILENCE : null;
    }
    for (var pinned : List.of(client, unused)) {
      awaitOldEvidence(pinned);
      pinned.hold("r").close();
    }
    assertTrue(ending == Ending.RETURNS || count(0, AcquireRequest.class) == 0);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void oneNodeOfAnotherClusterStopsOnlyANewClient(boolean hasWorked) throws Exception {
    if (hasWorked) {
      connect();
    }
    beginConflict();
    cluster.ids.set(0, OWN);
    // The required cluster answers first.
    cluster.script =
        call ->
            call.node() == 0
                ? null
                : new CompletableFuture<>()
                    .completeOnTimeout(null, 100, TimeUnit.MILLISECONDS)
                    .join();
    awaitOldEvidence(client);
    // A node that is silent for a whole timeout would end the conflict, so this survey waits
    // longer.
    var request = InspectRequest.newBuilder().setResource("r");
    var call = new Call<>(Rpc.INSPECT, request::build, Deadline.after(60_000));
    call.backoff = new Backoff(60_000);
    if (hasWorked) {
      client.calls.run(call);
      assertEquals(0, cluster.lastNode(InspectRequest.class));
    } else {
      assertRefused(() -> client.calls.run(call));
    }
  }

  @Test
  void electionAndFollowerWorkAgain() throws Exception {
    Holders holders = client.holders("leader");
    assertTrue(holders.next().isEmpty());
    beginConflict();
    assertRefused(holders::next);
    assertRefused(() -> client.elect("leader"));
    cluster.ids.replaceAll(id -> OWN);
    awaitOldEvidence(client);
    Lease leader = client.elect("leader");
    assertEquals(leader.token(), holders.next().orElseThrow().token());
  }
}

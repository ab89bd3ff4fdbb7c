package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import io.grpc.Status;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Node 0 is the only endpoint, and node 1 is the leader. */
@Timeout(120)
class MembersTest {
  private final FakeCluster nodes = new FakeCluster();
  private volatile List<String> members = List.of(nodes.address(0), nodes.address(1));
  private volatile long appliedIndex = 10;
  private volatile int downNode = -1;

  @BeforeEach
  void start() {
    nodes.leader = nodes.address(1);
    nodes.script =
        call -> {
          if (call.node() == downNode) {
            return FakeCluster.error(Status.UNAVAILABLE, Map.of());
          }
          var status = StatusResponse.newBuilder().setAppliedIndex(appliedIndex);
          members.forEach(address ->
              status
                  .addMembersBuilder()
                  .setNodeId(address.equals(nodes.address(0)) ? 1 : 2)
                  .setClientAddress(address));
          return call.request() instanceof StatusRequest ? status : null;
        };
  }

  @AfterEach
  void stop() {
    nodes.close();
  }

  private FencepostClient client() {
    return nodes.client(options -> options.endpoints(nodes.address(0)));
  }

  private void inspectUntil(FencepostClient client, BooleanSupplier condition) throws Exception {
    do {
      client.inspect("r");
      Thread.sleep(10);
    } while (!condition.getAsBoolean());
  }

  private FencepostClient clientAtLeader() throws Exception {
    var client = client();
    inspectUntil(client, () -> nodes.lastNode(InspectRequest.class) == 1);
    return client;
  }

  private long statusCalls(int node) {
    return nodes.calls.stream()
        .filter(call -> call.node() == node && call.request() instanceof StatusRequest)
        .count();
  }

  /** Returns a client whose endpoints are all outdated. Node 1 is the only member. */
  private FencepostClient movedClient(String... endpoints) throws Exception {
    var client = nodes.client(options -> options.endpoints(endpoints));
    inspectUntil(client, () -> nodes.lastNode(InspectRequest.class) == 1);
    members = List.of(nodes.address(1));
    appliedIndex++;
    nodes.leader = "unknown.invalid:1";
    long before = statusCalls(1);
    inspectUntil(client, () -> statusCalls(1) >= before + 3);
    nodes.calls.clear();
    return client;
  }

  private void failInspections(int count) {
    var left = new AtomicInteger(count);
    var usual = nodes.script;
    nodes.script =
        call ->
            call.node() == 1
                    && call.request() instanceof InspectRequest
                    && left.getAndDecrement() > 0
                ? FakeCluster.error(Status.UNAVAILABLE, Map.of())
                : usual.apply(call);
  }

  private List<Integer> inspectedNodes() {
    return nodes.calls.stream()
        .filter(call -> call.request() instanceof InspectRequest)
        .map(FakeCluster.Call::node)
        .toList();
  }

  @Test
  void hangingFormerMembersGetOneAttemptAfterSeveralRounds() throws Exception {
    try (var gone = new FakeCluster()) {
      gone.script = call -> FakeCluster.SILENCE;
      var client = movedClient(nodes.address(0), gone.address(0), gone.address(1));
      var usual = nodes.script;
      nodes.script = call -> call.node() == 0 ? FakeCluster.SILENCE : usual.apply(call);
      failInspections(4);
      client.inspect("r");
      assertEquals(List.of(1, 1, 1, 1, 1), inspectedNodes());
      assertEquals(List.of(), gone.requests(InspectRequest.class));
      failInspections(5);
      client.inspect("r");
      long atFirst = inspectedNodes().stream().filter(node -> node == 0).count();
      assertEquals(1, atFirst + gone.requests(InspectRequest.class).size());
    }
  }

  @Test
  void surveyIgnoresAnotherClusterAtAnOutdatedEndpoint() throws Exception {
    var client = movedClient(nodes.address(0), nodes.address(1));
    String ownId = nodes.ids.get(1);
    nodes.ids.set(0, "b".repeat(32));
    var inspections = new AtomicInteger();
    var failuresLeft = new AtomicInteger();
    var usual = nodes.script;
    nodes.script =
        call -> {
          boolean isStatus = call.request() instanceof StatusRequest;
          if (call.node() == 0) {
            // With this floor, the other cluster could replace the known one.
            return isStatus ? StatusResponse.newBuilder().setFloor(1) : null;
          }
          if (!isStatus && inspections.getAndIncrement() == 0) {
            // One response of a third cluster starts the surveys, which the member misses at first.
            nodes.ids.set(1, "c".repeat(32));
            failuresLeft.set(3);
          } else if (isStatus && failuresLeft.getAndDecrement() > 0) {
            nodes.ids.set(1, ownId);
            return FakeCluster.error(Status.UNAVAILABLE, Map.of());
          }
          return usual.apply(call);
        };
    client.inspect("r");
    assertFalse(inspectedNodes().contains(0));
  }

  @Test
  void overloadStartsNoSearchForMembers() throws Exception {
    var client = clientAtLeader();
    var usual = nodes.script;
    var refusal =
        FakeCluster.error(Status.RESOURCE_EXHAUSTED, "OVERLOADED", Map.of("retry_after_ms", "50"));
    long before = statusCalls(0);
    Deadline overload = Deadline.after(3_500);
    nodes.script =
        call ->
            call.request() instanceof InspectRequest && !overload.hasPassed()
                ? refusal
                : usual.apply(call);
    client.inspect("r");
    // One request may stem from the start, when the leader was still unknown.
    assertTrue(statusCalls(0) <= before + 1);
  }

  @Test
  void asksOtherNodesIfTheCurrentOneGivesNoList() throws Exception {
    var client = clientAtLeader();
    var usual = nodes.script;
    nodes.script =
        call ->
            call.node() == 1 && call.request() instanceof StatusRequest
                ? FakeCluster.SILENCE
                : usual.apply(call);
    members = List.of(nodes.address(0));
    appliedIndex++;
    nodes.leader = "unknown.invalid:1";
    inspectUntil(client, () -> nodes.lastNode(InspectRequest.class) == 0);
  }

  @Test
  void learnedMemberKeepsTheClientInItsClusterWhenTheEndpointPassesToAnother() throws Exception {
    var client = clientAtLeader();
    nodes.ids.set(0, "b".repeat(32));
    downNode = 1;
    var usual = nodes.script;
    nodes.script =
        call -> {
          if (call.node() == 0 && call.request() instanceof InspectRequest) {
            downNode = -1;
          }
          return usual.apply(call);
        };
    client.inspect("r");
    assertEquals(1, nodes.lastNode(InspectRequest.class));
  }
}

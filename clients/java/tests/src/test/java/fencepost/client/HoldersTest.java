package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.v1.IssuerOuterClass.WatchRequest;
import io.grpc.Status;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class HoldersTest {
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final Holders holders = client.holders("r");

  @AfterEach
  void stop() {
    cluster.close();
  }

  @Test
  void inspectsAgainAfterLostHistory() throws Exception {
    assertEquals(Optional.empty(), holders.next());
    cluster.on(WatchRequest.class, request -> FakeCluster.error(Status.OUT_OF_RANGE, Map.of()));
    var next = new FutureTask<>(holders::next);
    Threads.daemon("follower", next).start();
    eventually(() -> !cluster.requests(WatchRequest.class).isEmpty());
    assertEquals(client.hold("r").token(), next.get().orElseThrow().token());
  }

  @Test
  void leavesAFrozenNodeAndEndsWithTheClient() throws Exception {
    holders.next();
    var next = new FutureTask<>(holders::next);
    Threads.daemon("follower", next).start();
    eventually(() -> !cluster.requests(WatchRequest.class).isEmpty());
    int frozen = cluster.lastNode(WatchRequest.class);
    cluster.script = call -> call.node() == frozen ? FakeCluster.SILENCE : null;
    eventually(() -> cluster.lastNode(WatchRequest.class) != frozen);
    client.close();
    assertInstanceOf(
        ClientClosedException.class, assertThrows(ExecutionException.class, next::get).getCause());
  }
}

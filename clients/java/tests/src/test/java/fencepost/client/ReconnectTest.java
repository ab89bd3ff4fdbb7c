package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** When timeouts open a new connection to a node. */
@Timeout(120)
class ReconnectTest {
  private final FakeCluster cluster = new FakeCluster();
  private final Channels network = NetworkChannels.create(ClientOptions.defaults());
  private final AtomicInteger opened = new AtomicInteger();
  private final Channels channels =
      (endpoint, address) -> {
        opened.incrementAndGet();
        return network.open(endpoint, address);
      };
  private final Node node = new Node(cluster.address(0), cluster.address(0), channels);

  @AfterEach
  void stop() {
    node.close();
    network.close();
    cluster.close();
  }

  /** Lets an attempt time out on a connection that has worked, and uses the node again. */
  private void timeOut(boolean isNewWork) throws Exception {
    cluster.script = call -> null;
    node.status(100_000).get();
    cluster.script = call -> FakeCluster.SILENCE;
    var attempt = Node.statusAttempt(100_000);
    attempt.isNewWork = isNewWork;
    node.send(attempt, false);
    attempt.fail(Status.DEADLINE_EXCEEDED.asException());
    assertThrows(ExecutionException.class, attempt::await);
    node.isUsable();
  }

  @Test
  void timeoutReplacesASilentConnection() throws Exception {
    timeOut(true);
    assertEquals(2, opened.get());
    FakeCluster.eventually(Deadline.after(500)::hasPassed);
    timeOut(false);
    assertEquals(3, opened.get());
  }

  @Test
  void newWorkGivesAHandshakeFiveSeconds() throws Exception {
    var connection =
        new Connection(channels, cluster.address(0), cluster.address(0), node.lastHeader);
    try {
      Deadline handshake = Deadline.after(5_000);
      connection.connect();
      FakeCluster.eventually(() -> {
        connection.suspectIfSilentSince(System.nanoTime(), true);
        return connection.isSuspect();
      });
      assertTrue(handshake.hasPassed());
    } finally {
      connection.close();
    }
  }
}

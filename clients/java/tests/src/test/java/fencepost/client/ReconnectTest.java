package fencepost.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.ManagedChannel;
import io.grpc.Status;
import java.time.InstantSource;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** How often timeouts open a new connection to a node. */
@Timeout(120)
class ReconnectTest {
  private final FakeCluster cluster = new FakeCluster();
  private final Channels network = NetworkChannels.create(ClientOptions.defaults());
  private final AtomicInteger opened = new AtomicInteger();
  private final Channels channels =
      new Channels() {
        @Override
        public ManagedChannel open(String endpoint, String address) {
          opened.incrementAndGet();
          return network.open(endpoint, address);
        }

        @Override
        public InstantSource wallClock() {
          return cluster.clock();
        }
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
  void onlyUrgentCallsReplaceOneConnectionAfterTheOther() throws Exception {
    Deadline shortestPause = Deadline.after(1_000);
    timeOut(true);
    assertEquals(2, opened.get());
    FakeCluster.eventually(Deadline.after(500)::hasPassed);
    timeOut(true);
    assertTrue(opened.get() == 2 || shortestPause.hasPassed());

    FakeCluster.eventually(Deadline.after(500)::hasPassed);
    int before = opened.get();
    timeOut(false);
    assertEquals(before + 1, opened.get());
  }

  @Test
  void silentConnectionGetsTimeToAnswerWhileANodeIsCongested() throws Exception {
    node.reprieveMs = 100_000;
    timeOut(false);
    assertEquals(1, opened.get());
    node.reprieveMs = 0;
    node.isUsable();
    assertEquals(2, opened.get());
  }

  @Test
  void pauseDoublesUpToALimitAndStartsAgainAfterAMinute() {
    var limit = new ReconnectLimit(cluster.clock());
    assertTrue(limit.allows());
    for (int run = 0; run < 2; run++) {
      for (long seconds : new long[] {1, 2, 4, 8, 16, 16}) {
        Deadline real = Deadline.after(seconds * 1_000);
        limit.noteConnection();
        cluster.advanceMs(seconds * 1_000 - 1);
        assertTrue(!limit.allows() || real.hasPassed());
        cluster.advanceMs(seconds * 1_000 + 1);
        assertTrue(limit.allows());
      }
      cluster.advanceMinutes(1);
    }
  }

  @Test
  void newWorkGivesAHandshakeFiveSeconds() throws Exception {
    var connection = new Connection(channels, cluster.address(0), cluster.address(0), node.delay);
    try {
      Deadline handshake = Deadline.after(5_000);
      connection.connect();
      FakeCluster.eventually(
          () -> {
            connection.suspectIfSilentSince(System.nanoTime(), true);
            return connection.isSuspectForNewWork();
          });
      assertTrue(handshake.hasPassed());
      assertFalse(connection.isSuspect());
    } finally {
      connection.close();
    }
  }
}

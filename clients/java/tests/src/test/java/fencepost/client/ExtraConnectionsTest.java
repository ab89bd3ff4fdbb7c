package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import io.grpc.Context;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import java.net.SocketAddress;
import java.time.InstantSource;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The connections to a node that allows 100 calls on each. The tests make its ticks. */
@Timeout(120)
class ExtraConnectionsTest {
  private static final long LONG_MS = 100_000;
  private static final int MAIN = Connection.MAIN_LONG_CALLS_MAX;
  private static final int EXTRA = Connection.EXTRA_LONG_CALLS_MAX;

  private final FakeCluster cluster = new FakeCluster(100);
  private final Channels network = NetworkChannels.create(ClientOptions.defaults());
  private volatile int credentialsVersion;
  private volatile boolean isBehind;
  private final Node node =
      new Node(
          cluster.address(0),
          cluster.address(0),
          new Channels() {
            @Override
            public ManagedChannel open(String endpoint, String address) {
              return network.open(endpoint, address);
            }

            @Override
            public InstantSource wallClock() {
              return cluster.clock();
            }

            @Override
            public boolean isBehind() {
              return isBehind;
            }

            @Override
            public int credentialsVersion() {
              return credentialsVersion;
            }
          });

  /** The connection of each waiter, by its number. */
  private final Map<Integer, SocketAddress> peers = new ConcurrentHashMap<>();

  private volatile SocketAddress failingPeer;
  private long probeMs = LONG_MS;

  @BeforeEach
  void keepWaitersWaiting() {
    cluster.script =
        call -> {
          if (call.request() instanceof AcquireRequest request) {
            peers.put(Integer.valueOf(request.getResource()), FakeCluster.PEER.get());
            return FakeCluster.SILENCE;
          }
          boolean fails =
              call.request() instanceof StatusRequest && FakeCluster.PEER.get().equals(failingPeer);
          return fails ? Status.UNAVAILABLE.asException() : null;
        };
  }

  @AfterEach
  void stop() {
    node.close();
    network.close();
    cluster.close();
  }

  /** Returns once the node has all of them. */
  private List<Attempt<?, ?>> addWaiters(int count) throws InterruptedException {
    int total = peers.size() + count;
    List<Attempt<?, ?>> waiters =
        IntStream.range(peers.size(), total).<Attempt<?, ?>>mapToObj(this::sendWaiter).toList();
    eventually(() -> peers.size() == total);
    return waiters;
  }

  private Attempt<?, ?> sendWaiter(int number) {
    var request = AcquireRequest.newBuilder().setResource(Integer.toString(number)).build();
    var waiter = new Attempt<>(Context.ROOT, Rpc.ACQUIRE, request, any -> true, LONG_MS, probeMs);
    node.send(waiter, false);
    return waiter;
  }

  private Attempt<?, ?> inspect() throws Exception {
    var request = InspectRequest.getDefaultInstance();
    var attempt = new Attempt<>(Context.ROOT, Rpc.INSPECT, request, any -> true, LONG_MS, 0);
    node.send(attempt, false);
    attempt.await();
    return attempt;
  }

  private void tickUntilDone(Attempt<?, ?> waiter) throws InterruptedException {
    tickUntil(waiter.response::isDone);
  }

  private void tickUntilConnections(int count) throws InterruptedException {
    tickUntil(() -> cluster.connections.size() == count);
  }

  private void tickUntil(BooleanSupplier condition) throws InterruptedException {
    eventually(() -> {
      node.tick();
      return condition.getAsBoolean();
    });
  }

  @Test
  void waitersLeaveRoomForOtherCallsAndFillTheOldestConnection() throws Exception {
    var waiters = addWaiters(MAIN + 2 * EXTRA + 1);
    assertEquals(4, cluster.connections.size());
    assertSame(waiters.get(0).connection(), inspect().connection());
    assertEquals(MAIN, peers.values().stream().filter(peers.get(0)::equals).count());

    waiters.get(MAIN).response.cancel(false);
    assertSame(waiters.get(MAIN).connection(), addWaiters(1).get(0).connection());
    node.close();
    eventually(cluster.connections::isEmpty);
  }

  @Test
  void idleConnectionIsClosed() throws Exception {
    var waiters = addWaiters(MAIN + EXTRA + 1);
    waiters.get(MAIN + EXTRA).response.cancel(false);
    cluster.advanceMs(10_000);
    tickUntilConnections(2);
    assertFalse(waiters.get(MAIN).response.isDone());
  }

  @Test
  void failedProbeEndsOnlyTheWaitersOfItsConnection() throws Exception {
    var waiters = addWaiters(MAIN + EXTRA + 1);
    failingPeer = peers.get(MAIN);
    tickUntilConnections(2);
    assertEquals(
        waiters.subList(MAIN, MAIN + EXTRA),
        waiters.stream().filter(waiter -> waiter.response.isDone()).toList());
  }

  @Test
  void lateProbeContinuesWhileTheNetworkThreadIsBehind() throws Exception {
    probeMs = 1;
    isBehind = true;
    var waiters = addWaiters(MAIN + 1);
    cluster.script = call -> FakeCluster.SILENCE;
    tickUntil(() -> cluster.requests(StatusRequest.class).size() >= 2);
    tickUntil(Deadline.after(50)::hasPassed);
    tickUntilDone(waiters.get(0));
    assertFalse(waiters.get(MAIN).response.isDone());
    isBehind = false;
    tickUntilDone(waiters.get(MAIN));
  }

  @Test
  void newCredentialsReplaceExtraConnectionsAfterTheirLastCall() throws Exception {
    Attempt<?, ?> old = addWaiters(MAIN + 1).get(MAIN);
    credentialsVersion++;
    assertNotSame(old.connection(), addWaiters(MAIN + 1).get(MAIN).connection());
    node.tick();
    assertFalse(old.response.isDone());
    old.response.cancel(false);
    tickUntilConnections(3);
  }

  @Test
  void mainConnectionShowsThatTheNodeIsAliveUnlessItLeadsToAnother() throws Exception {
    Attempt<?, ?> waiter = addWaiters(MAIN + 1).get(MAIN);
    assertFalse(waiter.sawCompletions());
    do {
      inspect();
    } while (!waiter.sawCompletions());
    assertFalse(waiter.connection().isBalanced());
    waiter.connection().noteHeader(cluster.header(1));
    assertTrue(waiter.connection().isBalanced());
  }

  @Test
  void grantsOnAnExtraConnectionShowThatTheNodeIsAlive() throws Exception {
    Attempt<?, ?> waiter = addWaiters(MAIN + 1).get(0);
    cluster.script = call -> null;
    do {
      sendWaiter(-1).await();
    } while (!waiter.sawCompletions());
  }
}

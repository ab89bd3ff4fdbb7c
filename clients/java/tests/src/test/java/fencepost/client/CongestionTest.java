package fencepost.client;

import static fencepost.client.FakeCluster.SILENCE;
import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.Window.Permit;
import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import io.grpc.Status;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** How many calls a busy client sends to a slow cluster, and which of them wait for the window. */
@Timeout(120)
class CongestionTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private static final HoldOptions WAIT = HOUR.withWait(Duration.ofHours(1));
  private static final CallFailedException DOWN = new CallFailedException(Status.UNAVAILABLE, "x");

  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final Window window = client.calls.window;

  @BeforeEach
  void connect() throws Exception {
    client.hold("first", HOUR).close();
    for (Node node : client.calls.router.nodes()) {
      node.status(100_000).get();
    }
    cluster.calls.clear();
  }

  @AfterEach
  void stop() {
    cluster.commitMs = 0;
    cluster.close();
  }

  private static <T> List<FutureTask<T>> start(int count, IntFunction<Callable<T>> task) {
    var tasks = IntStream.range(0, count).mapToObj(i -> new FutureTask<>(task.apply(i))).toList();
    tasks.forEach(each -> Threads.daemon("caller", each).start());
    return tasks;
  }

  private static <T> List<T> results(List<FutureTask<T>> tasks) throws Exception {
    var results = new ArrayList<T>();
    for (var task : tasks) {
      results.add(task.get());
    }
    return results;
  }

  private int count(Class<?> type) {
    return cluster.requests(type).size();
  }

  private static Permit occupy(Window window) throws InterruptedException {
    return window.enter(Lane.IMMEDIATE, Deadline.after(0));
  }

  private void collapse() throws InterruptedException {
    occupy(window).leave(Signal.TIMEOUT, DOWN);
    occupy(window).leave(Signal.DELAYED); // The outage is over.
  }

  /** Leaves new work only the persist timer, however much the window grows. */
  private static List<Permit> block(Window window) throws InterruptedException {
    var permits = new ArrayList<Permit>();
    while (permits.size() < Window.SIZE_MAX) {
      permits.add(occupy(window));
    }
    return permits;
  }

  @Test
  void frozenClusterGetsFewCalls() throws Exception {
    cluster.script = call -> SILENCE;
    var calls = start(100, i -> () -> client.inspect("r"));
    eventually(() -> window.size() == Window.SIZE_MIN);
    Deadline frozen = Deadline.after(3_000);
    eventually(frozen::hasPassed);
    int retries = count(InspectRequest.class) - calls.size();
    // Each second, there are the smallest window, the scout and the persist timer.
    assertTrue(retries <= 7 * (2 + frozen.elapsedMs() / 1_000), retries + " retries");
    cluster.script = call -> null;
    results(calls);
  }

  @Test
  void batchOnSlowDisksGrowsTheWindowAndRepeatsFewCalls() throws Exception {
    collapse();
    cluster.commitMs = 600;
    // The end of the batch would miss this timeout, if the time in the queue counted.
    var options = HOUR.withTimeout(Duration.ofSeconds(3));
    var holds = start(150, i -> () -> client.hold("r" + i, options));
    eventually(() -> window.size() > Window.SIZE_MIN);
    results(holds);
    assertTrue(count(AcquireRequest.class) < 2 * holds.size());
  }

  @Test
  void retriesClaimsAndReleasesOfAThousandWaitersPassACollapsedWindow() throws Exception {
    cluster.on(AcquireRequest.class, request -> SILENCE);
    var waiters = start(1_000, i -> () -> client.hold("r" + i, WAIT));
    eventually(() -> !window.hasQueue() && waitersSeen() == waiters.size());

    collapse();
    List<Permit> blocking = block(window);
    cluster.commitMs = 300;
    cluster.on(
        AcquireRequest.class,
        request -> {
          var response = cluster.acquire(request);
          response.getGrantedBuilder().setAfterWait(true).setLeaseMs(2_000);
          return response;
        });
    client.calls.router.nodes().forEach(CongestionTest::failWaiters);
    // The persist timer would need 1,000 s for the retries, and as long for the claims.
    List<Lease> leases = results(waiters);
    assertTrue(count(RenewRequest.class) >= leases.size());
    leases.get(0).close();
    assertFalse(cluster.isLocked("r0"));
    blocking.forEach(permit -> permit.leave(Signal.NONE));
  }

  private long waitersSeen() {
    var requests = cluster.requests(AcquireRequest.class);
    return requests.stream().map(AcquireRequest::getResource).distinct().count();
  }

  private static void failWaiters(Node node) {
    var status = Node.statusAttempt(100_000);
    node.send(status, false);
    status.connection().close();
    node.suspectForeignConnection(); // Makes the node open another one.
  }

  @Test
  void waitersCountUntilTheNodeHasAcceptedThem() throws Exception {
    collapse();
    cluster.script = call -> SILENCE;
    Deadline started = Deadline.after(0);
    start(50, i -> () -> client.hold("r" + i, WAIT));
    eventually(() -> count(StatusRequest.class) > 0);
    eventually(Deadline.after(400)::hasPassed);
    assertTrue(waitersSeen() <= Window.SIZE_MIN * (1 + started.elapsedMs() / 500));
    cluster.on(AcquireRequest.class, request -> SILENCE);
    eventually(() -> waitersSeen() == 50);
  }

  @Test
  void cancelledCallCountsUntilTheNodeHasAcceptedIt() throws Exception {
    cluster.on(InspectRequest.class, request -> SILENCE);
    var call = new Call<>(Rpc.INSPECT, InspectRequest::getDefaultInstance, Deadline.after(100_000));
    var task = new FutureTask<>(() -> client.calls.attempt(call));
    Thread caller = Threads.daemon("caller", task);
    caller.start();
    eventually(() -> count(InspectRequest.class) > 0);
    caller.interrupt();
    caller.join();
    assertTrue(!call.permit.hasLeft() || call.lastAttempt.limit.elapsedMs() >= 1_000);
    eventually(call.permit::hasLeft);
  }

  @Test
  void releaseDoesNotWaitBehindNewHolds() throws Exception {
    Lease lease = client.hold("r", HOUR);
    block(window);
    start(50, i -> () -> client.hold("new" + i, HOUR));
    eventually(window::hasQueue);
    lease.close();
    assertTrue(count(ReleaseRequest.class) > 0 && window.hasQueue());
  }

  @Test
  void queueDoesNotShortenAWait() throws Exception {
    List<Permit> blocking = block(window);
    var hold = start(1, i -> () -> client.hold("r", WAIT));
    eventually(window::hasQueue);
    Deadline queued = Deadline.after(700);
    eventually(queued::hasPassed);
    blocking.forEach(permit -> permit.leave(Signal.DELAYED));
    results(hold);
    long lostMs = WAIT.waitMs - cluster.requests(AcquireRequest.class).get(0).getWaitMs();
    assertTrue(lostMs < 700 || queued.elapsedMs() >= 1_000, lostMs + " ms");
  }

  @Test
  void firstTryOfASlotIsRandomWhileCallsAreQueued() throws Exception {
    collapse();
    List<Permit> blocking = block(window);
    var holds = start(40, i -> () -> client.holdSlot("s" + i, 64, WAIT));
    eventually(() -> count(ListRequest.class) >= 3);
    blocking.forEach(permit -> permit.leave(Signal.NONE));
    assertTrue(results(holds).stream().anyMatch(slot -> !slot.resource().endsWith("/0")));
    assertEquals(100, cluster.requests(ListRequest.class).get(0).getPageSize());
  }

  @Test
  void queuedCandidateLearnsOfAnOutage() throws Exception {
    collapse();
    block(window).get(0).leave(Signal.FAILURE, DOWN);
    cluster.script = call -> SILENCE;
    start(20, i -> () -> client.inspect("r"));
    eventually(window::hasQueue);
    var call = new Call<>(Rpc.LIST, ListRequest::getDefaultInstance, Deadline.after(100_000));
    call.candidate = new Candidate(client.calls, "r", 1);
    var attempt = start(1, i -> () -> client.calls.attempt(call)).get(0);
    eventually(attempt::isDone);
    assertTrue(call.wasHeldBack);
    assertEquals(0, call.pauseMs);
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.SILENCE;
import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.Window.Permit;
import fencepost.shedlock.FencepostLockProvider;
import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import io.grpc.Status;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** How many calls a busy client sends to a slow cluster, and which of them wait for the window. */
@Timeout(120)
class CongestionTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private static final HoldOptions WAIT = HOUR.withWait(Duration.ofHours(1));
  private static final CallFailedException DOWN =
      new CallFailedException(Status.DEADLINE_EXCEEDED, "x");

  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final Window window = client.calls.window;

  @BeforeEach
  void connect() throws Exception {
    cluster.inTouch = true;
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

  private Permit occupy(Lane lane) throws InterruptedException {
    return window.enter(lane, Deadline.after(0), null);
  }

  private void collapse() throws InterruptedException {
    occupy(Lane.NEW).fail(Calls.ATTEMPT_MS, DOWN);
    // This ends the outage. A prompt completion would also open the window, because no call waits.
    occupy(Lane.IMMEDIATE).complete(Duration.ofHours(1).toMillis(), true);
    assertEquals(Window.SIZE_MIN, window.size());
  }

  /** Leaves new work only the persist timer, however much the window grows. */
  private List<Permit> block() throws InterruptedException {
    occupy(Lane.IMMEDIATE).complete(1, false); // The cluster is near, also on a busy machine.
    var permits = new ArrayList<Permit>();
    while (permits.size() < Window.NEAR_LIMIT) {
      permits.add(window.enter(Lane.BEGUN, Deadline.after(100_000), null));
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
    // Each second, there are the smallest window and the persist timer.
    assertTrue(retries <= 6 * (2 + frozen.elapsedMs() / 1_000), retries + " retries");
    cluster.script = call -> null;
    results(calls);
  }

  @Test
  void batchOnSlowDisksRepeatsFewCallsAfterACollapse() throws Exception {
    collapse();
    cluster.commitMs = 600;
    // The end of the batch would miss this timeout, if the time in the queue counted.
    var options = HOUR.withTimeout(Duration.ofSeconds(3));
    var holds = start(150, i -> () -> client.hold("r" + i, options));
    results(holds);
    assertTrue(count(AcquireRequest.class) < 2 * holds.size());
  }

  @Test
  void batchCompletesIfTheDisksTurnSlowerThanTheTimeout() throws Exception {
    cluster.commitMs = 1_200;
    Deadline end = Deadline.after(60_000);
    assertEquals(300, results(start(300, i -> () -> client.hold("r" + i, HOUR))).size());
    assertFalse(end.hasPassed()); // The smallest window would need 90 s.
  }

  @Test
  void failuresAreRetriedAtThePaceOfTheWindow() throws Exception {
    collapse();
    cluster.setOutage(true);
    Deadline outage = Deadline.after(1_000);
    var calls = start(100, i -> () -> client.inspect("r"));
    eventually(outage::hasPassed);
    int sent = count(InspectRequest.class);
    assertTrue(sent <= 20 + outage.elapsedMs() * 50 / 1_000, sent + " attempts");
    cluster.setOutage(false);
    results(calls);
  }

  @Test
  void waitersDoNotDelayAFreeLock() throws Exception {
    cluster.on(
        AcquireRequest.class, request -> request.getResource().equals("free") ? null : SILENCE);
    List<Permit> blocking = block();
    start(1_000, i -> () -> client.hold("r" + i, WAIT));
    // With these few permits, the probes alone would take longer than the test may.
    blocking.subList(0, 3).forEach(Permit::free);
    client.hold("free", WAIT);
    assertTrue(cluster.isLocked("free"));
  }

  @Test
  void waiterPostponesNoTimeoutInAnOutage() throws Exception {
    cluster.inTouch = false;
    cluster.on(AcquireRequest.class, request -> SILENCE);
    start(1, i -> () -> client.hold("r", WAIT));
    eventually(() -> waitersSeen() == 1);
    Deadline deadline = Deadline.after(800);
    for (int i = 0; i < Window.SIZE_MIN; i++) {
      occupy(Lane.IMMEDIATE).fail(0, DOWN);
    }
    for (int i = 0; i < Window.NEAR_LIMIT; i++) {
      occupy(Lane.IMMEDIATE);
    }
    start(20, i -> () -> client.hold("r" + i, WAIT));
    eventually(window::hasQueue);
    assertThrows(CallFailedException.class, () -> window.enter(Lane.NEW, deadline, null));
    eventually(() -> count(StatusRequest.class) > 1);
    assertTrue(window.isInOutage(), "an answer to Status has counted as progress");
  }

  @Test
  void scheduledJobPassesABatch() throws Exception {
    List<Permit> blocking = block();
    cluster.on(InspectRequest.class, request -> SILENCE);
    var batch = start(500, i -> () -> client.inspect("r" + i));
    eventually(window::hasQueue);
    blocking.get(0).free();
    client.hold("job", HOUR.withAtLeast(Duration.ofMinutes(1)).withReleaseOnMarkFailed());
    assertTrue(resourcesInspected() < batch.size());
  }

  /** Leaves out the retries, whose number depends on the speed of the machine. */
  private long resourcesInspected() {
    var requests = cluster.requests(InspectRequest.class);
    return requests.stream().map(InspectRequest::getResource).distinct().count();
  }

  @Test
  void scheduledJobIsNotSentAfterItsMinimum() throws Exception {
    block();
    start(100, i -> () -> window.enter(Lane.BEGUN, Deadline.after(100_000), null));
    eventually(window::hasQueue);
    Deadline minimum = Deadline.after(500);
    var options =
        HOUR.withAtLeast(Duration.ofMillis(500))
            .withReleaseOnMarkFailed()
            .withTimeout(Duration.ofMillis(400));
    var job = start(1, i -> () -> client.hold("job", options)).get(0);
    while (!job.isDone()) {
      occupy(Lane.IMMEDIATE).complete(1, false);
      Thread.sleep(5);
    }
    var failure = (CallFailedException) assertThrows(ExecutionException.class, job::get).getCause();
    assertTrue(failure.isTemporary() && !failure.canHaveHadEffect());
    assertTrue(failure.getMessage().endsWith("start fewer holds at once"), failure.getMessage());
    assertTrue(minimum.hasPassed());
    assertEquals(0, count(AcquireRequest.class));
  }

  @Test
  void onlyTheFirstGrantOfAScheduledJobHasALatestTime() throws Exception {
    cluster.commitMs = 300;
    var names = IntStream.range(0, 10).mapToObj(i -> "job" + i).toList();
    client.holdAll(
        names,
        HOUR.withAtLeast(Duration.ofSeconds(1))
            .withReleaseOnMarkFailed()
            .withTimeout(Duration.ofSeconds(2)));
    assertTrue(names.stream().allMatch(cluster::isLocked));
  }

  @Test
  void shedLockWithLittleLeftOfItsMinimumIsAScheduledJobToo() throws Exception {
    block();
    cluster.on(InspectRequest.class, request -> SILENCE);
    var batch = start(500, i -> () -> client.inspect("r" + i));
    eventually(window::hasQueue);
    var job =
        new LockConfiguration(Instant.now(), "job", Duration.ofHours(1), Duration.ofMillis(1));
    SimpleLock lock = new FencepostLockProvider(client).lock(job).orElseThrow();
    assertTrue(resourcesInspected() < batch.size());
    lock.unlock();
  }

  @Test
  void retriesClaimsAndReleasesOfAThousandWaitersPassAFullWindow() throws Exception {
    cluster.on(AcquireRequest.class, request -> SILENCE);
    var waiters = start(1_000, i -> () -> client.hold("r" + i, WAIT));
    eventually(() -> !window.hasQueue() && waitersSeen() == waiters.size());

    List<Permit> blocking = block();
    cluster.commitMs = 300;
    cluster.script =
        call -> {
          if (call.request() instanceof AcquireRequest request) {
            var response = cluster.acquire(request);
            response.getGrantedBuilder().setAfterWait(true).setLeaseMs(2_000);
            return response;
          }
          // A failed probe ends the attempts of the waiters, on each of their connections.
          return call.request() instanceof StatusRequest ? Status.UNAVAILABLE.asException() : null;
        };
    // The persist timer would need 1,000 s for the retries, and as long for the claims.
    List<Lease> leases = results(waiters);
    var claims = cluster.requests(RenewRequest.class);
    assertTrue(claims.stream().mapToInt(RenewRequest::getItemsCount).sum() >= leases.size());
    leases.get(0).close();
    assertFalse(cluster.isLocked("r0"));
    blocking.forEach(Permit::free);
  }

  private long waitersSeen() {
    var requests = cluster.requests(AcquireRequest.class);
    return requests.stream().map(AcquireRequest::getResource).distinct().count();
  }

  @Test
  void waitersKeepTheirPermitsAtANodeWithABacklog() throws Exception {
    block().subList(0, Window.SIZE_MIN).forEach(Permit::free);
    var status = StatusResponse.newBuilder().setInTouch(true).setBacklog(100);
    cluster.script = call -> call.request() instanceof StatusRequest ? status.clone() : SILENCE;
    Deadline started = Deadline.after(0);
    start(50, i -> () -> client.hold("r" + i, WAIT));
    eventually(() -> count(StatusRequest.class) > 0);
    eventually(Deadline.after(400)::hasPassed);
    assertTrue(waitersSeen() <= (Window.SIZE_MIN + 1) * (1 + started.elapsedMs() / 500));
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
    block();
    start(50, i -> () -> client.hold("new" + i, HOUR));
    eventually(window::hasQueue);
    lease.close();
    assertTrue(count(ReleaseRequest.class) > 0 && window.hasQueue());
  }

  @Test
  void queueDoesNotShortenAWait() throws Exception {
    List<Permit> blocking = block();
    var hold = start(1, i -> () -> client.hold("r", WAIT));
    eventually(window::hasQueue);
    Deadline queued = Deadline.after(700);
    eventually(queued::hasPassed);
    blocking.forEach(permit -> permit.complete(1, false));
    results(hold);
    long lostMs = WAIT.waitMs - cluster.requests(AcquireRequest.class).get(0).getWaitMs();
    assertTrue(lostMs < 700 || queued.elapsedMs() >= 1_000, lostMs + " ms");
  }

  @Test
  void firstTryOfASlotIsRandomWhileCallsAreQueued() throws Exception {
    List<Permit> blocking = block();
    var holds = start(40, i -> () -> client.holdSlot("s" + i, 64, WAIT));
    eventually(() -> count(ListRequest.class) >= 3);
    blocking.forEach(Permit::free);
    assertTrue(results(holds).stream().anyMatch(slot -> !slot.resource().endsWith("/0")));
    assertEquals(100, cluster.requests(ListRequest.class).get(0).getPageSize());
  }

  @Test
  void queuedCandidateLearnsOfAnOutage() throws Exception {
    block().get(0).fail(0, DOWN);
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

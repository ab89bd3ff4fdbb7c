package fencepost.client;

import static fencepost.client.FakeCluster.SILENCE;
import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import io.grpc.Status;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.LongStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** Where and when calls are retried at a node that is slow, overloaded, or recalls a waiter. */
@Timeout(120)
class SlowNodeTest {
  private static final long LONG_MS = 100_000;
  private static final Throwable OVERLOADED =
      FakeCluster.error(Status.RESOURCE_EXHAUSTED, "OVERLOADED", Map.of("retry_after_ms", "50"));
  private static final Throwable RECALL =
      FakeCluster.error(
          Status.UNAVAILABLE,
          "UNKNOWN_OUTCOME",
          Map.of("effect", "unknown", "retry_after_ms", "0"));

  private FakeCluster cluster;

  /** Has no timer, so it probes only while a test makes its ticks. */
  private Calls calls;

  private Node node;
  private int here;
  private int there;

  @BeforeEach
  void start() throws Exception {
    cluster = new FakeCluster();
    var options = ClientOptions.defaults().endpoints(cluster.address(0), cluster.address(1));
    options.wallClock = cluster.clock();
    calls = new Calls(options, options.endpoints, NetworkChannels.create(options));
    nodeInUse();
    for (Node each : calls.router.nodes()) {
      each.status(LONG_MS).get();
    }
    here = nodeInUse();
    there = 1 - here;
    node = calls.router.current();
    cluster.calls.clear();
  }

  @AfterEach
  void stop() {
    calls.close();
    cluster.close();
  }

  private int nodeInUse() throws InterruptedException {
    calls.inspect("r", Deadline.after(LONG_MS));
    return cluster.lastNode(InspectRequest.class);
  }

  private void nameLeader(int leader) throws InterruptedException {
    cluster.leader = cluster.address(leader);
    nodeInUse();
  }

  private static Call<?, ?> newWork() {
    return new Call<>(Rpc.LIST, ListRequest::getDefaultInstance, Deadline.after(LONG_MS));
  }

  private static Call<?, ?> renewal() {
    return new Call<>(Rpc.RENEW, RenewRequest::getDefaultInstance, Deadline.after(LONG_MS))
        .urgent(Lane.RENEWAL, Calls.ATTEMPT_MS);
  }

  private static Call<?, ?> claim() {
    return renewal().urgent(Lane.IMMEDIATE, 500);
  }

  private static Call<?, ?> waiter() {
    var request = AcquireRequest.newBuilder().setResource("r").setTtlMs(1).setWaitMs(LONG_MS);
    var call = new Call<>(Rpc.ACQUIRE, request::build, Deadline.after(LONG_MS));
    call.waits = true;
    return call;
  }

  private CallFailedException fail(Call<?, ?> call) {
    return assertThrows(CallFailedException.class, () -> calls.attempt(call));
  }

  private List<Integer> nodesOf(Class<?> type) {
    return cluster.calls.stream()
        .filter(call -> type.isInstance(call.request()))
        .map(FakeCluster.Call::node)
        .toList();
  }

  /** The first node gives this result for one type of request. */
  private void answerHere(Class<?> type, Object result) {
    cluster.script = call -> call.node() == here && type.isInstance(call.request()) ? result : null;
  }

  /** Runs steps while the node completes other calls. It starts again if the machine stalled. */
  private void whileCompleting(Executable steps) throws Throwable {
    while (true) {
      var finished = new AtomicBoolean();
      nodeInUse();
      Deadline started = Deadline.after(400);
      var load =
          new FutureTask<>(() -> {
            boolean stalled = false;
            for (Deadline gap = started; !finished.get(); ) {
              Deadline next = Deadline.after(400);
              calls.tick();
              calls.inspect("load", Deadline.after(LONG_MS));
              Thread.sleep(20);
              stalled |= gap.hasPassed();
              gap = next;
            }
            return stalled;
          });
      Threads.daemon("load", load).start();
      try {
        steps.execute();
        return;
      } catch (AssertionError e) {
        finished.set(true);
        if (!load.get()) {
          throw e;
        }
      } finally {
        finished.set(true);
        load.get();
      }
      stop();
      start();
    }
  }

  private void assertNodeHasNotFailed() {
    assertSame(node, calls.router.current());
    assertTrue(node.avoided.hasPassed());
    assertFalse(nodesOf(InspectRequest.class).contains(there));
  }

  /** Returns the timeout of the last attempt, without its grace period. */
  private static long timeoutSeconds(Call<?, ?> call) {
    Deadline limit = call.lastAttempt.limit;
    return Math.round((limit.elapsedMs() + limit.remainingMs()) / 1_000.0);
  }

  @Test
  void timeoutFollowsTheLastCompletedCallForTenSeconds() {
    calls.timeouts.noteLatency(2_000, System.nanoTime());
    assertEquals(4_000, calls.timeouts.silenceMs(newWork()));
    calls.timeouts.noteLatency(LONG_MS, System.nanoTime());
    assertEquals(5_000, calls.timeouts.silenceMs(newWork()));
    assertEquals(2_000, calls.timeouts.silenceMs(claim()));
    calls.timeouts.noteLatency(LONG_MS, System.nanoTime() - 10_000_000_000L);
    assertEquals(1_000, calls.timeouts.silenceMs(newWork()));
  }

  @Test
  void slowResponseLengthensNoTimeoutOfARenewalOrAProbe() throws Exception {
    cluster.on(ListRequest.class, request -> after(800, null));
    calls.run(newWork());
    assertTrue(calls.timeouts.silenceMs(newWork()) >= 1_600);

    Call<?, ?> renewal = renewal();
    calls.attempt(renewal);
    assertEquals(1, timeoutSeconds(renewal));
    calls.timeouts.noteLatency(LONG_MS, System.nanoTime());
    Call<?, ?> waiter = waiter();
    calls.attempt(waiter);
    assertEquals(500, waiter.lastAttempt.probeMs);
    assertEquals(5_000, calls.timeouts.silenceMs(newWork()));
  }

  @Test
  void callsReturnToALeaderThatIsCongested() throws Exception {
    nameLeader(here);
    cluster.inTouch = true;
    cluster.congested = true;
    answerHere(ListRequest.class, SILENCE);
    fail(newWork());
    assertEquals(Window.SIZE_MIN, calls.window.size());
    eventually(() -> node.avoided.hasPassed() && node.avoided.elapsedMs() < 5_000);
  }

  @Test
  void promptAnswerAfterATimeoutShowsSlowDisks() throws Exception {
    cluster.inTouch = true;
    cluster.on(ListRequest.class, request -> SILENCE);
    Deadline prompt;
    do { // On a busy machine, an answer can be late.
      calls.timeouts.noteLatency(0, System.nanoTime());
      node = calls.router.current();
      fail(newWork());
      prompt = Deadline.after(500);
      while (!prompt.hasPassed() && calls.window.size() < Window.OPEN) {
        Thread.sleep(5);
      }
    } while (calls.window.size() < Window.OPEN);
    assertTrue(calls.timeouts.silenceMs(newWork()) >= 2_000);
    assertTrue(node.avoided.remainingMs() + node.avoided.elapsedMs() >= 4_999);
  }

  @Test
  void timeoutAtANodeWithoutTouchCollapsesTheWindowAndShortensTheNextAttempt() throws Exception {
    answerHere(ListRequest.class, SILENCE);
    Call<?, ?> work = newWork();
    fail(work);
    assertEquals(5, timeoutSeconds(work));
    eventually(() -> nodesOf(StatusRequest.class).contains(here));
    assertEquals(Window.SIZE_MIN, calls.window.size());
    calls.timeouts.noteLatency(0, System.nanoTime());
    calls.attempt(work);
    assertEquals(1, timeoutSeconds(work));
  }

  @Test
  void completionsRestartTheTimerOfNewWorkUpToItsLimit() throws Throwable {
    whileCompleting(() -> {
      answerHere(ListRequest.class, SILENCE);
      Call<?, ?> work = newWork();
      assertTrue(fail(work).isTimeout());
      assertTrue(work.lastAttempt.limit.elapsedMs() >= 4_900);
      assertEquals(List.of(here), nodesOf(ListRequest.class));
    });
  }

  @Test
  void stuckClaimAndReleaseMoveOnDespiteCompletedCalls() throws Throwable {
    whileCompleting(() -> {
      var release =
          new Call<>(Rpc.RELEASE, ReleaseRequest::getDefaultInstance, Deadline.after(LONG_MS));
      for (Call<?, ?> call : List.of(claim(), release.urgent(Lane.CLEANUP, 1_000))) {
        cluster.script =
            sent ->
                sent.node() == here && !(sent.request() instanceof InspectRequest) ? SILENCE : null;
        assertTrue(fail(call).isTimeout());
        assertTrue(call.lastAttempt.limit.remainingMs() > 100, "it has lasted to its limit");
        calls.attempt(call);
      }
      assertEquals(List.of(here, there), nodesOf(RenewRequest.class));
      assertEquals(List.of(here, there), nodesOf(ReleaseRequest.class));
    });
  }

  @Test
  void stuckNewWorkEndsBeforeItsLimitBehindALoadBalancer() throws Throwable {
    whileCompleting(() -> {
      cluster.nodeIdOffset = 10;
      answerHere(ListRequest.class, SILENCE);
      Call<?, ?> work = newWork();
      assertTrue(fail(work).isTimeout());
      assertTrue(work.lastAttempt.limit.remainingMs() > 100, "it has lasted to its limit");
    });
  }

  private static Object after(long ms, Object result) {
    Threads.uninterruptibly(() -> eventually(Deadline.after(ms)::hasPassed));
    return result;
  }

  @Test
  void newWorkStaysAtANodeThatCompletesOtherCalls() throws Throwable {
    whileCompleting(() -> {
      var connections = List.copyOf(cluster.connections);
      answerHere(ListRequest.class, SILENCE);
      Call<?, ?> work = newWork();
      assertTrue(fail(work).isTimeout());
      cluster.script = call -> null;
      calls.run(work);
      assertEquals(List.of(here, here), nodesOf(ListRequest.class));
      assertNodeHasNotFailed();
      assertTrue(connections.containsAll(cluster.connections));
    });
  }

  @Test
  void newWorkLeavesANodeThatAnswersOnlyStatus() throws Exception {
    answerHere(ListRequest.class, SILENCE);
    var work = new FutureTask<>(() -> calls.run(newWork()));
    Threads.daemon("work", work).start();
    while (!work.isDone()) {
      node.status(LONG_MS).get();
      Thread.sleep(20);
    }
    assertEquals(there, nodesOf(ListRequest.class).get(1));
  }

  @Test
  void renewalAndCleanupLeaveASlowNodeWithoutMovingOtherCalls() throws Throwable {
    whileCompleting(() -> {
      answerHere(RenewRequest.class, SILENCE);
      calls.run(renewal());
      assertEquals(List.of(here, there), nodesOf(RenewRequest.class));

      answerHere(ReleaseRequest.class, SILENCE);
      var job = CleanupJob.release(RenewItem.getDefaultInstance(), Deadline.after(0), LONG_MS);
      Executable release =
          () -> job.attempt(calls, Lane.CLEANUP, new Backoff(Calls.ATTEMPT_MS), job.end);
      assertThrows(CallFailedException.class, release);
      release.execute();
      assertEquals(List.of(here, there), nodesOf(ReleaseRequest.class));
      assertNodeHasNotFailed();
    });
  }

  @Test
  void waiterOutlastsALateProbeUntilItsNodeCompletesNoCalls() throws Throwable {
    whileCompleting(() -> {
      cluster.script =
          call ->
              call.node() == here && !(call.request() instanceof InspectRequest) ? SILENCE : null;
      Threads.daemon("waiter", new FutureTask<>(() -> calls.run(waiter()))).start();
      eventually(() -> !nodesOf(StatusRequest.class).isEmpty());
      eventually(Deadline.after(2_000)::hasPassed);
      assertEquals(List.of(here), nodesOf(StatusRequest.class));
      assertEquals(List.of(here), nodesOf(AcquireRequest.class));
    });
    eventually(() -> {
      calls.tick();
      return nodesOf(AcquireRequest.class).contains(there);
    });
  }

  @Test
  void completedCallsExcuseNoProbeBehindALoadBalancer() throws Throwable {
    whileCompleting(() -> {
      cluster.nodeIdOffset = 10;
      nodeInUse();
      cluster.script =
          call ->
              call.node() == here && !(call.request() instanceof InspectRequest) ? SILENCE : null;
      assertTrue(fail(waiter()).isTimeout());
      assertTrue(cluster.requests(StatusRequest.class).size() <= 2);
    });
  }

  @Test
  void completionBeforeAnAttemptDoesNotExcuseItsTimeout() throws Exception {
    answerHere(RenewRequest.class, SILENCE);
    nodeInUse();
    assertTrue(fail(renewal().urgent(Lane.RENEWAL, 50)).isTimeout());
    assertEquals(cluster.address(there), calls.router.current().address);
  }

  @Test
  void overloadedLeaderBehindAProxyKeepsItsCalls() throws Exception {
    cluster.leaderId = here + 1;
    nodeInUse();
    answerHere(ListRequest.class, OVERLOADED);
    fail(newWork());
    assertNodeHasNotFailed();
  }

  @Test
  void overloadedLeaderKeepsItsCallsAndShrinksTheWindow() throws Exception {
    nameLeader(here);
    answerHere(ListRequest.class, OVERLOADED);
    Call<?, ?> work = newWork();
    for (int i = 0; i < 3; i++) {
      fail(work);
      assertTrue(work.pauseMs >= 50);
    }
    assertEquals(Window.SIZE_MIN, calls.window.size());
    assertEquals(List.of(here, here, here), nodesOf(ListRequest.class));
    assertNodeHasNotFailed();
  }

  @Test
  void pauseAfterOverloadHasJitter() {
    var refusal = CallFailedException.of(null, OVERLOADED);
    var pauses = LongStream.range(0, 100).map(i -> new Backoff(1).pauseAfter(refusal, 1));
    var range = pauses.summaryStatistics();
    assertTrue(range.getMin() >= 50 && range.getMax() > range.getMin());
  }

  @Test
  void overloadedFollowerIsLeftButHasNotFailed() throws Exception {
    answerHere(ListRequest.class, OVERLOADED);
    calls.run(newWork());
    assertEquals(List.of(here, there), nodesOf(ListRequest.class).subList(0, 2));
    assertTrue(node.avoided.hasPassed());
  }

  @Test
  void overloadedFollowerIsLeftForTheLeaderRatherThanTheNextNode() {
    try (var more = new FakeCluster()) {
      var addresses = List.of(cluster.address(0), cluster.address(1), more.address(0));
      var channels = NetworkChannels.create(ClientOptions.defaults());
      var router = new Router(addresses, channels, null, null);
      Node follower = router.nodes().get(0);
      Node leader = router.nodes().get(2);
      cluster.leader = leader.address;
      leader.avoided = Deadline.after(LONG_MS);
      router.answered(follower, cluster.header(0));
      leader.avoided = Deadline.after(0);
      router.overloaded(follower);
      router.close();
      assertSame(leader, router.current());
    }
  }

  @Test
  void renewalLeavesAnOverloadedLeaderThatCompletesNoCalls() throws Exception {
    nameLeader(here);
    eventually(() -> !node.completesCalls());
    answerHere(RenewRequest.class, OVERLOADED);
    calls.run(renewal());
    assertEquals(List.of(here, there), nodesOf(RenewRequest.class).subList(0, 2));
  }

  @Test
  void watchLeavesAnOverloadedLeader() throws Exception {
    nameLeader(here);
    cluster.on(WatchRequest.class, request -> OVERLOADED);
    var watch = new Call<>(Rpc.WATCH, WatchRequest::getDefaultInstance, Deadline.after(LONG_MS));
    fail(watch);
    fail(watch);
    assertEquals(List.of(here, there), nodesOf(WatchRequest.class));
    assertNodeHasNotFailed();
  }

  @Test
  void waiterPassesTheWindowOnlyOnceItCanHaveAPosition() {
    Call<?, ?> waiter = waiter();
    cluster.on(AcquireRequest.class, request -> OVERLOADED);
    fail(waiter);
    assertEquals(Lane.BEGUN, waiter.nextLane());
    cluster.on(AcquireRequest.class, request -> Status.UNAVAILABLE.asException());
    fail(waiter);
    assertEquals(Lane.IMMEDIATE, waiter.nextLane());
  }

  @Test
  void recallIsRepeatedAtOnceOnTheSameStream() throws Exception {
    cluster.onStream = stream -> {};
    Call<?, ?> waiter;
    do {
      waiter = waiter();
      calls.run(waiter);
    } while (!waiter.lastAttempt.isOnStream());
    cluster.on(AcquireRequest.class, request -> after(500, RECALL));
    waiter = waiter();
    waiter.warning = Deadline.after(0);
    assertFalse(fail(waiter).isOutage());
    assertEquals(0, waiter.pauseMs);
    assertFalse(waiter.warning.hasPassed());
    cluster.script = call -> null;
    calls.attempt(waiter);
    assertTrue(waiter.lastAttempt.isOnStream());
    assertEquals(1, cluster.streams.size());
    assertNodeHasNotFailed();
  }

  @Test
  void recalledWaiterStaysAtANodeThatTheOtherCallsHaveLeft() throws Exception {
    Node other = calls.router.after(node).next();
    cluster.on(
        AcquireRequest.class,
        request -> {
          calls.router.overloaded(node);
          return RECALL;
        });
    Call<?, ?> waiter = waiter();
    fail(waiter);
    cluster.script = call -> null;
    calls.attempt(waiter);
    assertEquals(List.of(here, here), nodesOf(AcquireRequest.class));
    assertSame(other, calls.router.current());
  }

  @Test
  void recallThatComesTooSoonIsRepeatedAfterAPause() {
    cluster.on(AcquireRequest.class, request -> RECALL);
    Call<?, ?> waiter = waiter();
    fail(waiter);
    assertTrue(waiter.pauseMs > 0 || waiter.lastAttempt.limit.elapsedMs() >= 500);
    assertNodeHasNotFailed();
  }

  @Test
  void unknownOutcomeWithoutADelayIsAFailure() throws Exception {
    var details = Map.of("effect", "unknown");
    answerHere(
        AcquireRequest.class, FakeCluster.error(Status.UNAVAILABLE, "UNKNOWN_OUTCOME", details));
    calls.run(waiter());
    assertEquals(List.of(here, there), nodesOf(AcquireRequest.class));
  }
}

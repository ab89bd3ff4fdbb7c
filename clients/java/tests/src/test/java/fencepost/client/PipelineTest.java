package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.PipelineRequest.OperationCase;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The life of the streams of one connection. It has no timer: the tests make its ticks. */
@Timeout(120)
class PipelineTest {
  private static final long LONG_MS = 100_000;

  private final FakeCluster cluster = new FakeCluster();
  private Channels channels;
  private Connection connection;

  @BeforeEach
  void connect() throws Exception {
    var options = ClientOptions.defaults();
    options.wallClock = cluster.clock();
    channels = NetworkChannels.create(options);
    var lastHeader = new AtomicReference<>(cluster.header(0));
    connection = new Connection(channels, cluster.address(0), cluster.address(0), lastHeader);
    cluster.onStream = stream -> {};
    settle();
  }

  @AfterEach
  void stop() {
    connection.close();
    channels.close();
    cluster.close();
  }

  /** Returns when each side has seen what the other has sent. */
  private void settle() throws Exception {
    for (int i = 0; i < 2; i++) {
      var status = Node.statusAttempt(LONG_MS);
      connection.send(status, false);
      status.await();
    }
  }

  private void tick() throws Exception {
    connection.tick();
    settle();
  }

  private Attempt<AcquireRequest, AcquireResponse> send(long timeoutMs, long probeMs) {
    var request = AcquireRequest.newBuilder().setResource("r").setTtlMs(LONG_MS).build();
    var attempt =
        new Attempt<>(Context.ROOT, Rpc.ACQUIRE, request, any -> true, timeoutMs, probeMs);
    connection.send(attempt, true);
    return attempt;
  }

  private void acquire() throws Exception {
    send(LONG_MS, 0).await();
    settle();
  }

  private FakeStream newest() {
    return cluster.streams.getLast();
  }

  private FakeStream open() throws Exception {
    acquire();
    return newest();
  }

  private static Status.Code failure(Attempt<?, ?> attempt) {
    return Status.fromThrowable(assertThrows(ExecutionException.class, attempt::await)).getCode();
  }

  private void assertRetired(FakeStream stream) throws Exception {
    cluster.script = call -> null;
    stream.stuck = false;
    settle();
    int sent = stream.requests.size();
    acquire();
    assertEquals(sent, stream.requests.size());
  }

  /** Real time counts too, so on a slow machine, the pause may be over before the clock moves. */
  private Deadline assertOpensAfter(long pauseMs, Deadline sinceEnd) throws Exception {
    int before = cluster.streams.size();
    cluster.advanceMs(pauseMs - 1);
    Deadline sinceOpening = Deadline.after(0);
    acquire();
    assertTrue(cluster.streams.size() == before || sinceEnd.elapsedMs() >= pauseMs);
    if (cluster.streams.size() == before) {
      cluster.advanceMs(1);
      acquire();
    }
    assertEquals(before + 1, cluster.streams.size());
    return sinceOpening;
  }

  @Test
  void firstAttemptOpensTheStreamAndLaterOnesUseIt() throws Exception {
    assertEquals(List.of(), cluster.streams);
    FakeStream stream = open();
    assertEquals(OperationCase.OPERATION_NOT_SET, stream.last().getOperationCase());
    Attempt<?, ?> attempt = send(LONG_MS, 0);
    attempt.await();
    assertEquals(OperationCase.ACQUIRE, stream.last().getOperationCase());
    long timeoutMs = stream.last().getTimeoutMs();
    assertTrue(timeoutMs <= LONG_MS && timeoutMs >= LONG_MS - attempt.limit.elapsedMs());
    assertEquals(List.of(stream), cluster.streams);
  }

  @Test
  void pauseAfterARefusalDoublesUpToAMinuteUntilAStreamAnswers() throws Exception {
    cluster.onStream = stream -> stream.end(Status.PERMISSION_DENIED.asException());
    Deadline since = Deadline.after(0);
    acquire();
    for (long seconds : new long[] {1, 2, 4, 8, 16, 32, 60}) {
      since = assertOpensAfter(seconds * 1_000, since);
    }
    cluster.onStream = stream -> {};
    since = assertOpensAfter(60_000, since);
    cluster.onStream = stream -> stream.end(Status.PERMISSION_DENIED.asException());
    newest().end(Status.INTERNAL.asException());
    settle();
    assertOpensAfter(1_000, assertOpensAfter(1_000, since));
  }

  @Test
  void bufferedStreamGetsNoAttemptsAndIsCancelled() throws Exception {
    cluster.onStream = stream -> stream.frozen = true;
    Deadline real = Deadline.after(5_000);
    FakeStream stream = open();
    cluster.advanceMs(4_999);
    acquire();
    tick();
    assertTrue(!stream.cancelled || real.hasPassed());
    cluster.advanceMs(1);
    Deadline since = Deadline.after(0);
    tick();
    assertTrue(stream.cancelled);
    assertEquals(1, stream.requests.size());
    assertFalse(connection.isSuspect());
    assertOpensAfter(1_000, since);
  }

  @Test
  void waitsAndOtherOperationsEachHaveALimitThatCountsUntilTheResponse() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    for (long probeMs : new long[] {LONG_MS, 0}) {
      int full = stream.requests.size() + Pipeline.OPERATIONS_MAX;
      for (int i = 0; i < Pipeline.OPERATIONS_MAX; i++) {
        send(LONG_MS, probeMs).response.cancel(false);
      }
      eventually(() -> stream.requests.size() == full);
      send(LONG_MS, probeMs).await();
      stream.answer(stream.last());
      settle();
      Attempt<?, ?> next = send(LONG_MS, probeMs);
      eventually(() -> stream.requests.size() == full + 1);
      assertFalse(next.response.isDone());
    }
  }

  @Test
  void responsesReachTheirAttemptsInAnyOrder() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    var attempts = new ArrayList<Attempt<AcquireRequest, AcquireResponse>>();
    for (int i = 0; i < 3; i++) {
      attempts.add(send(LONG_MS, 0));
    }
    eventually(() -> stream.requests.size() == 4);
    attempts.get(1).response.cancel(false);
    stream.answer(stream.requests.get(2));
    stream.answer(stream.requests.get(3));
    assertTrue(attempts.get(2).await().hasGranted());
    assertFalse(attempts.get(0).response.isDone());
    cluster.script = call -> ReleaseResponse.newBuilder();
    stream.answer(stream.requests.get(1));
    assertEquals(Status.Code.INTERNAL, failure(attempts.get(0)));
  }

  @Test
  void timeoutRetiresTheStreamWhichEndsWithItsLastCaller() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    Attempt<?, ?> patient = send(LONG_MS, 0);
    Deadline since = Deadline.after(0);
    assertEquals(Status.Code.DEADLINE_EXCEEDED, failure(send(1, 0)));
    assertOpensAfter(1_000, since);
    assertRetired(stream);
    tick();
    assertFalse(stream.cancelled);
    stream.answer(stream.requests.get(1));
    patient.await();
    tick();
    assertTrue(stream.cancelled);
    assertFalse(newest().cancelled);
  }

  @Test
  void streamThatCompletesOtherCallsOutlivesATimeout() throws Exception {
    while (true) {
      cluster.advanceMs(1_000);
      FakeStream stream = open();
      stream.stuck = true;
      Attempt<?, ?> late = send(LONG_MS, 0);
      Attempt<?, ?> other = send(LONG_MS, 0);
      eventually(() -> stream.requests.size() == 3);
      Deadline excused = Deadline.after(500);
      stream.answer(stream.last());
      other.await();
      late.fail(Status.DEADLINE_EXCEEDED.asException());
      connection.tick();
      cluster.advanceMs(1_000); // The response to the abandoned operation is overdue.
      connection.tick();
      boolean wasInTime = !excused.hasPassed();
      Attempt<?, ?> next = send(LONG_MS, 0);
      if (wasInTime) {
        assertTrue(next.isOnStream());
        return;
      }
      next.response.cancel(false);
      stream.end(Status.UNAVAILABLE.asException());
      settle();
    }
  }

  @Test
  void onlyFailuresOfTheNodeRetireTheStream() throws Exception {
    for (Status status : List.of(Status.UNAVAILABLE, Status.DEADLINE_EXCEEDED)) {
      cluster.advanceMs(1_000);
      FakeStream stream = open();
      int sent = stream.requests.size();
      for (Status each : List.of(Status.RESOURCE_EXHAUSTED, status)) {
        cluster.script = call -> FakeCluster.error(each, Map.of());
        assertEquals(each.getCode(), failure(send(LONG_MS, 0)));
      }
      assertEquals(sent + 2, stream.requests.size());
      assertRetired(stream);
    }
  }

  @Test
  void goAwayRetiresTheStreamAndLetsItsOperationsFinish() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    Attempt<?, ?> pending = send(LONG_MS, 0);
    settle();
    cluster.goAway(0);
    eventually(() -> connection.state() != ConnectivityState.READY);
    channels.caughtUp().get();
    connection.tick();
    stream.stuck = false;
    assertEquals(Status.Code.UNAVAILABLE, failure(send(LONG_MS, 0)), "it needs a new connection");
    stream.answer(stream.last());
    pending.await();
    connection.tick();
    eventually(cluster.connections::isEmpty);
  }

  @Test
  void probeThatMeetsARateLimitCancelsNoWaiter() throws Exception {
    open().stuck = true;
    Attempt<?, ?> waiter = send(LONG_MS, LONG_MS);
    Status limit = Status.RESOURCE_EXHAUSTED;
    cluster.calls.clear();
    cluster.script =
        call ->
            cluster.calls.size() == 1 ? limit.asException() : FakeCluster.error(limit, Map.of());
    eventually(() -> {
      connection.tick();
      assertFalse(waiter.response.isDone());
      return cluster.calls.size() > 2;
    });
  }

  @Test
  void failedProbeRetiresTheStream() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    cluster.on(StatusRequest.class, request -> Status.INTERNAL.asException());
    Attempt<?, ?> waiter = send(LONG_MS, LONG_MS);
    eventually(() -> {
      connection.tick();
      return waiter.response.isDone();
    });
    assertRetired(stream);
  }

  @Test
  void waitsNeedAResponseToEachProbeOnTheirStream() throws Exception {
    String message;
    // On a slow machine, the call of Status may time out first.
    do {
      cluster.advanceMs(1_000);
      FakeStream stream = open();
      stream.stuck = true;
      Attempt<?, ?> waiter = send(LONG_MS, 200);
      Attempt<?, ?> other = send(LONG_MS, 0);
      eventually(() -> waiter.limit.elapsedMs() >= 500);
      tick();
      eventually(Deadline.after(200)::hasPassed);
      stream.frozen = true;
      connection.tick();
      boolean survived = !waiter.response.isDone();
      eventually(() -> {
        connection.tick();
        return waiter.response.isDone();
      });
      message = assertThrows(ExecutionException.class, waiter::await).getMessage();
      assertTrue(survived || !message.contains("probe of the stream"));
      assertEquals(Status.Code.DEADLINE_EXCEEDED, failure(waiter));
      assertFalse(other.response.isDone());
      assertRetired(stream);
    } while (!message.contains("probe of the stream"));
  }

  @Test
  void streamThatIgnoresACallerWhoHasLeftIsCancelled() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    for (boolean answered : new boolean[] {true, false}) {
      // A stream that has just completed a call counts as slow.
      eventually(() -> !connection.progress.isRecent());
      send(LONG_MS, 0).response.cancel(false);
      tick();
      if (answered) {
        stream.answer(stream.last());
        settle();
      }
      cluster.advanceMs(1_000);
      tick();
      assertEquals(!answered, stream.cancelled);
    }
  }

  @Test
  void responseOnTheStreamShowsThatTheConnectionWorks() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    Attempt<?, ?> other = send(LONG_MS, 0);
    eventually(() -> stream.requests.size() == 2);
    assertEquals(Status.Code.DEADLINE_EXCEEDED, failure(send(1, 0)));
    assertTrue(connection.isSuspect());
    stream.answer(stream.requests.get(1));
    other.await();
    assertFalse(connection.isSuspect());
  }

  @Test
  void streamEndsWhenNoCallerHasWaitedForTenSeconds() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    Attempt<?, ?> attempt = send(LONG_MS, 0);
    cluster.advanceMs(20_000);
    Deadline real = Deadline.after(10_000);
    tick();
    stream.answer(stream.last());
    attempt.await();
    cluster.advanceMs(9_999);
    tick();
    assertTrue(!stream.cancelled || real.hasPassed());
    cluster.advanceMs(1);
    tick();
    assertTrue(stream.cancelled);
  }
}

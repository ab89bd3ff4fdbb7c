package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.PipelineRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import io.grpc.Context;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Holds of a client whose node serves streams. */
@Timeout(120)
class StreamedHoldTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();
  private FencepostClient client = cluster.client(options -> options.endpoints(cluster.address(0)));

  @BeforeEach
  void serveStreams() {
    cluster.onStream = stream -> {};
  }

  @AfterEach
  void stop() {
    cluster.close();
  }

  /** Holds until an Acquire and its Release have used a stream, and returns this stream. */
  private FakeStream open() throws Exception {
    while (true) {
      String resource = "opening/" + cluster.lastToken;
      Deadline timeout = Deadline.after(Calls.ATTEMPT_MS);
      client.hold(resource).close();
      for (FakeStream stream : cluster.streams) {
        if (operations(stream, resource).size() == 2 && !timeout.hasPassed()) {
          return stream;
        }
      }
    }
  }

  private static List<PipelineRequest> operations(FakeStream stream, String resource) {
    return stream.requests.stream()
        .filter(request ->
            request.getAcquire().getResource().equals(resource)
                || request.getRelease().getResource().equals(resource))
        .toList();
  }

  /** Starts a waiter for "r", whose first attempt is granted on the stream, but not answered. */
  private FutureTask<Lease> waitOn(FakeStream stream, Object responseToRetries) throws Exception {
    long token = cluster.lastToken.get();
    cluster.on(
        AcquireRequest.class,
        request -> {
          cluster.acquire(request);
          return request.getAttempt() == 1 ? FakeCluster.SILENCE : responseToRetries;
        });
    var waiter = new FutureTask<>(() -> client.hold("r", HOUR.withWait(Duration.ofHours(1))));
    Threads.daemon("waiter", waiter).start();
    eventually(() -> cluster.lastToken.get() > token);
    assertEquals(1, operations(stream, "r").size());
    return waiter;
  }

  @Test
  void settingPreventsStreams() throws Exception {
    var single = cluster.client(options -> options.singleCalls(true));
    single.hold("r").close();
    single.hold("r").close();
    assertEquals(List.of(), cluster.streams);
  }

  @Test
  void streamOutlivesTheContextOfTheCallerThatOpenedIt() throws Exception {
    var context = Context.ROOT.withCancellation();
    FakeStream stream = context.call(this::open);
    context.cancel(null);
    client.hold("r").close();
    assertEquals(2, operations(stream, "r").size());
  }

  @Test
  void retriesAreSingleCalls() throws Exception {
    FakeStream stream = open();
    var calls = new AtomicInteger();
    cluster.script =
        call ->
            (call.request() instanceof AcquireRequest || call.request() instanceof ReleaseRequest)
                    && calls.incrementAndGet() % 2 == 1
                ? FakeCluster.error(Status.RESOURCE_EXHAUSTED, Map.of("retry_after_ms", "1"))
                : null;
    client.hold("r").close();
    assertFalse(cluster.isLocked("r"));
    assertEquals(2, operations(stream, "r").size());
  }

  @Test
  void failureOfAnOperationHasItsEffect() throws Exception {
    FakeStream stream = open();
    cluster.on(AcquireRequest.class, any -> FakeCluster.error(Status.PERMISSION_DENIED, Map.of()));
    var failure = assertThrows(CallFailedException.class, () -> client.hold("r"));
    assertEquals(1, operations(stream, "r").size());
    assertEquals(Status.Code.PERMISSION_DENIED, failure.code());
    assertFalse(failure.canHaveHadEffect());
  }

  @Test
  void endOfTheStreamLeavesTheEffectUnknownWhateverItsStatusSays() throws Exception {
    for (Status status : List.of(Status.UNAVAILABLE, Status.INVALID_ARGUMENT)) {
      cluster.script = call -> null;
      FakeStream stream = open();
      FutureTask<Lease> waiter = waitOn(stream, FakeCluster.error(Status.NOT_FOUND, Map.of()));
      stream.end(FakeCluster.error(status, Map.of("reason", "STOPPING")));
      Throwable error = assertThrows(ExecutionException.class, waiter::get).getCause();
      var failure = assertInstanceOf(CallFailedException.class, error);
      assertEquals(Status.Code.NOT_FOUND, failure.code());
      assertTrue(failure.canHaveHadEffect());
      eventually(() -> !cluster.isLocked("r"));
      cluster.advanceMs(1_000);
    }
  }

  @Test
  void retryAfterTheEndOfAStreamStaysAtItsNode() throws Exception {
    client = cluster.client();
    FakeStream stream = open();
    int node = cluster.lastNode(AcquireRequest.class);
    Deadline firstTimeout = Deadline.after(900);
    FutureTask<Lease> waiter = waitOn(stream, null);
    stream.end(Status.UNAVAILABLE.asException());
    waiter.get().check();
    assertTrue(cluster.lastNode(AcquireRequest.class) == node || firstTimeout.hasPassed());
  }

  @Test
  void interruptedWaiterWithdrawsAndItsLateGrantIsReleased() throws Exception {
    FakeStream stream = open();
    Deadline firstTimeout = Deadline.after(900);
    FutureTask<Lease> waiter = waitOn(stream, FakeCluster.SILENCE);
    PipelineRequest request = operations(stream, "r").get(0);
    waiter.cancel(true);
    eventually(() -> !cluster.isLocked("r"));
    cluster.script = call -> null;
    stream.answer(request);
    client.hold("s").close();
    assertTrue(operations(stream, "s").size() == 2 || firstTimeout.hasPassed());
    assertEquals(
        request.getAcquire().getRequestId(),
        cluster.requests(WithdrawRequest.class).get(0).getRequestId());
  }

  @Test
  void renewalsPassAStreamThatIsStuck() throws Exception {
    FakeStream stream = open();
    Lease lease = client.hold("held", HOUR);
    waitOn(stream, FakeCluster.SILENCE);
    stream.frozen = true;
    cluster.advanceMinutes(30);
    eventually(() -> lease.remaining().toMinutes() > 40);
    assertTrue(stream.requests.stream().noneMatch(PipelineRequest::hasRenew));
  }

  @Test
  void holdLeavesAStreamThatIsStuck() throws Exception {
    FakeStream stream = open();
    stream.stuck = true;
    client.hold("r").close();
    assertEquals(1, operations(stream, "r").size());
    eventually(() -> stream.cancelled);
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void closingEndsAttemptsWithoutTheTimer() throws Exception {
    var options = ClientOptions.defaults().endpoints(cluster.address(0));
    var calls = new Calls(options, options.endpoints, NetworkChannels.create(options));
    var request = AcquireRequest.newBuilder().setResource("r").setWaitMs(Limits.DAY_MS);
    Callable<?> acquire =
        () -> calls.run(new Call<>(Rpc.ACQUIRE, request::build, Deadline.after(Limits.DAY_MS)));
    try {
      while (cluster.streams.isEmpty() || operations(cluster.streams.get(0), "r").isEmpty()) {
        acquire.call();
      }
      FakeStream stream = cluster.streams.get(0);
      int sent = stream.requests.size();
      stream.stuck = true;
      var waiter = new FutureTask<>(acquire);
      Threads.daemon("waiter", waiter).start();
      eventually(() -> stream.requests.size() > sent);
      calls.beginClosing();
      assertInstanceOf(
          ClientClosedException.class,
          assertThrows(ExecutionException.class, waiter::get).getCause());
    } finally {
      calls.close();
    }
  }

  @Test
  void closingWithdrawsWaitersAndEndsTheStream() throws Exception {
    FakeStream stream = open();
    FutureTask<Lease> waiter = waitOn(stream, FakeCluster.SILENCE);
    client.close();
    assertInstanceOf(
        ClientClosedException.class,
        assertThrows(ExecutionException.class, waiter::get).getCause());
    assertFalse(cluster.requests(WithdrawRequest.class).isEmpty());
    eventually(() -> stream.cancelled);
  }
}

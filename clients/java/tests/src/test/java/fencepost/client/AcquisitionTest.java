package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.Granted;
import fencepost.v1.IssuerOuterClass.Left;
import fencepost.v1.IssuerOuterClass.LeftHow;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import fencepost.v1.IssuerOuterClass.Token;
import fencepost.v1.IssuerOuterClass.Unknown;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import io.grpc.Context;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class AcquisitionTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private List<AcquireRequest> acquires() {
    return cluster.requests(AcquireRequest.class);
  }

  private AcquireRequest lastAcquire() {
    return acquires().getLast();
  }

  /** Answers all copies of the first request, and expects a new one of the same holder. */
  private void assertStartsAgainAfter(Supplier<Object> outcome) throws Exception {
    cluster.on(
        AcquireRequest.class,
        request ->
            request.getRequestId().equals(acquires().get(0).getRequestId()) ? outcome.get() : null);
    client.hold("r", LONG).close();
    AcquireRequest first = acquires().get(0);
    assertNotEquals(first.getRequestId(), lastAcquire().getRequestId());
    assertEquals(first.getHolder(), lastAcquire().getHolder());
    assertTrue(lastAcquire().getAskedAt().getAppliedIndex() > first.getAskedAt().getAppliedIndex());
  }

  @Test
  void holdsWithAnExactTokenAndNoRenewal() throws Exception {
    try (Lease lease = client.hold("r", LONG)) {
      assertEquals(FakeCluster.FLOOR + 1, lease.token());
      assertEquals("9007199254740993", lease.headers().get("X-Fencing-Token"));
      assertEquals(Optional.of(lease.holder()), client.inspect("r").holder());
      assertThrows(NotAcquiredException.class, () -> client.hold("r"));
    }
    assertEquals(Optional.empty(), client.inspect("r").token());
    assertEquals(List.of(), cluster.requests(RenewRequest.class));
    assertEquals(List.of(), cluster.requests(WithdrawRequest.class));
  }

  @Test
  void callOutlastsAWaitThatTheClusterHasExtended() throws Exception {
    FakeCluster.assumeIntactContexts();
    var timeoutMs = new AtomicLong();
    cluster.on(
        AcquireRequest.class,
        request -> {
          timeoutMs.set(Context.current().getDeadline().timeRemaining(MILLISECONDS));
          return null;
        });
    client.hold("r", Duration.ofDays(1)).close();
    assertTrue(timeoutMs.get() > Limits.DAY_MS + Limits.DAY_MS / 500, timeoutMs::toString);
  }

  @Test
  void startsAgainAfterTooOld() throws Exception {
    assertStartsAgainAfter(() -> FakeCluster.error(Status.ABORTED, Map.of()));
  }

  @Test
  void startsAgainWhenDetached() throws Exception {
    assertStartsAgainAfter(() ->
        AcquireResponse.newBuilder().setLeft(Left.newBuilder().setHow(LeftHow.LEFT_HOW_DETACHED)));
  }

  @Test
  void startsAgainIfGrantFromQueueHasExpired() throws Exception {
    assertStartsAgainAfter(() ->
        AcquireResponse.newBuilder()
            .setGranted(
                Granted.newBuilder()
                    .setAfterWait(true)
                    .setLeaseMs(2_000)
                    .setToken(Token.newBuilder().setValue(1))));
  }

  @Test
  void startsAgainIfGrantFromQueueIsForgotten() throws Exception {
    var unknown = RenewOutcome.newBuilder().setUnknown(Unknown.getDefaultInstance()).build();
    cluster.script =
        call -> {
          if (call.request() instanceof RenewRequest request
              && request.getItems(0).getToken() == 1) {
            return RenewResponse.newBuilder().addOutcomes(unknown);
          }
          if (call.request() instanceof AcquireRequest request
              && request.getRequestId().equals(acquires().get(0).getRequestId())) {
            var token = Token.newBuilder().setValue(1);
            return AcquireResponse.newBuilder()
                .setGranted(Granted.newBuilder().setAfterWait(true).setToken(token));
          }
          return null;
        };
    assertEquals(FakeCluster.FLOOR + 1, client.hold("r", LONG).token());
  }

  @Test
  void startsAgainIfReplayedGrantHasExpired() throws Exception {
    assertStartsAgainAfter(() ->
        AcquireResponse.newBuilder()
            .setGranted(
                Granted.newBuilder()
                    .setReplayed(true)
                    .setLeaseMs(HOUR.toMillis())
                    .setToken(Token.newBuilder().setValue(1))));
  }

  @Test
  void renewsSlowGrantFirst() throws Exception {
    var minutes = new AtomicInteger(61);
    cluster.on(
        AcquireRequest.class,
        request -> {
          cluster.advanceMinutes(minutes.getAndSet(0));
          return null;
        });
    client.hold("r", LONG).check();
    assertFalse(cluster.requests(RenewRequest.class).isEmpty());
  }

  @Test
  void waiterLeavesFrozenNodeAndChangesOnlyTheAttempt() throws Exception {
    var frozen = new AtomicInteger(-1);
    cluster.script =
        call -> {
          if (call.request() instanceof AcquireRequest) {
            frozen.compareAndSet(-1, call.node());
          }
          return call.node() == frozen.get() ? FakeCluster.SILENCE : null;
        };
    client.hold("r", LONG).close();
    assertTrue(lastAcquire().getAttempt() > 1);
    assertEquals(
        acquires().get(0).toBuilder().clearAttempt().build(),
        lastAcquire().toBuilder().clearAttempt().build());
  }

  @Test
  void interruptReleasesGrantWhoseResponseWasLost() throws Exception {
    cluster.on(
        AcquireRequest.class,
        request -> {
          cluster.acquire(request);
          return FakeCluster.SILENCE;
        });
    var hold = new FutureTask<>(() -> client.hold("r", LONG));
    var thread = new Thread(hold);
    thread.start();
    eventually(() -> cluster.isLocked("r"));
    thread.interrupt();
    assertInstanceOf(
        InterruptedException.class, assertThrows(ExecutionException.class, hold::get).getCause());
    eventually(() -> !cluster.isLocked("r"));
  }

  @Test
  void closingWithdrawsWaitersAndLeavesTheLockOfItsCaller() throws Exception {
    Lease lease = client.hold("held", LONG);
    cluster.on(AcquireRequest.class, request -> FakeCluster.SILENCE);
    var election = new FutureTask<>(() -> client.elect("r"));
    new Thread(election).start();
    eventually(() -> lastAcquire().getResource().equals("r"));
    client.close();
    assertTrue(cluster.isLocked("held"));
    assertEquals("r", cluster.requests(WithdrawRequest.class).get(0).getResource());
    assertInstanceOf(
        ClientClosedException.class,
        assertThrows(ExecutionException.class, election::get).getCause());
    assertThrows(LeaseLostException.class, lease::close);
    assertThrows(ClientClosedException.class, () -> client.hold("r"));
  }

  @Test
  void electionOutlastsOutageAndLongestWait() throws Exception {
    cluster.on(
        AcquireRequest.class,
        request ->
            switch (acquires().size()) {
              case 1, 2 -> FakeCluster.error(Status.UNAVAILABLE, Map.of());
              case 3 ->
                  AcquireResponse.newBuilder()
                      .setLeft(Left.newBuilder().setHow(LeftHow.LEFT_HOW_WAITED_OUT));
              default -> null;
            });
    cluster.client(options -> options.timeout(Duration.ofMillis(1))).elect("r").check();
    assertTrue(cluster.isLocked("r"));
  }

  @Test
  void refusalEndsElection() {
    cluster.on(
        AcquireRequest.class, request -> FakeCluster.error(Status.PERMISSION_DENIED, Map.of()));
    assertEquals(
        Status.Code.PERMISSION_DENIED,
        assertThrows(CallFailedException.class, () -> client.elect("r")).code());
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static fencepost.v1.IssuerOuterClass.WatchEventKind.WATCH_EVENT_KIND_EXPIRED;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.LeaseLostException.Reason;
import fencepost.guard.FencingTokens;
import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import io.grpc.Status;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** The calls of a shared lock, and their failures. */
@Timeout(120)
class SharedLockTest {
  private static final String EXCLUSIVE = "c/exclusive";
  private static final String SLOT = "c/shared/7";
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);

  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final FutureTask<ExclusiveLease> waiter =
      new FutureTask<>(
          () -> client.holdExclusive("c", LONG.withAtLeast(HOUR).withReleaseOnMarkFailed()));
  private final Thread thread = Threads.daemon("waiter", waiter);

  @AfterEach
  void stop() {
    cluster.close();
  }

  /** Returns the lease that the waiter waits for. Its watch sends only what the test sends. */
  private Lease startWaiter() throws Exception {
    Lease earlier = cluster.client().hold(SLOT, LONG.withTtl(Duration.ofHours(24)));
    thread.start();
    eventually(() -> !cluster.watches.isEmpty());
    return earlier;
  }

  private WatchResponse.Builder events(WatchEventKind kind, String... resources) {
    var message = WatchResponse.newBuilder().setHeader(cluster.header(0));
    for (String resource : resources) {
      message.addEventsBuilder().setKind(kind).setToken(cluster.grant(resource).getToken());
    }
    return message;
  }

  private void send(WatchResponse.Builder message) {
    cluster.watches.get(0).onNext(message.build());
  }

  private int count(Class<?> type) {
    return cluster.requests(type).size();
  }

  private void awaitLists(int more) throws InterruptedException {
    int before = count(ListRequest.class);
    eventually(() -> count(ListRequest.class) >= before + more);
  }

  /** Also checks that the waiter releases its grant, despite its minimum hold. */
  private <E extends Exception> E failure(Class<E> type) throws InterruptedException {
    Throwable cause = assertThrows(ExecutionException.class, waiter::get).getCause();
    eventually(() -> !cluster.isLocked(EXCLUSIVE));
    return assertInstanceOf(type, cause);
  }

  private static void assertSays(String text, Exception error) {
    assertTrue(error.getMessage().contains(text), error::getMessage);
  }

  private static void assertInvalid(String field, String reason, Executable call) {
    var error = assertThrows(InvalidArgumentException.class, call);
    assertEquals(field, error.field());
    assertSays(reason, error);
  }

  @Test
  void registerRefusesAnExclusiveLease() throws Exception {
    ExclusiveLease lease = client.holdExclusive("c");
    Lease plain = client.hold("plain/exclusive");
    assertInvalid("tokens", "fenced transaction", () -> client.admit(lease));
    assertInvalid(
        "tokens", "fenced transaction", () -> client.admitOnce(FencingTokens.of(plain, lease)));
    client.admit(plain);
  }

  @Test
  void refusalBesideAPlainLockMovesNoCalls() throws Exception {
    client.inspect("other");
    Node node = client.calls.router.current();
    int window = client.calls.window.size();
    var refusal =
        FakeCluster.error(Status.RESOURCE_EXHAUSTED, "LIMIT", Map.of("retry_after_ms", "10"));
    cluster.on(AcquireRequest.class, request -> request.getAttempt() == 1 ? refusal : null);
    client.holdShared("c", LONG).close();
    var acquires = cluster.calls.stream().filter(call -> call.request() instanceof AcquireRequest);
    assertEquals(1, acquires.map(FakeCluster.Call::node).distinct().count());
    assertEquals(node, client.calls.router.current());
    assertEquals(window, client.calls.window.size());
  }

  @Test
  void readThatEndsTheWaitNeedsARenewal() throws Exception {
    Lease earlier = startWaiter();
    cluster.on(RenewRequest.class, request -> RenewResponse.newBuilder());
    earlier.close();
    assertEquals(Reason.UNKNOWN, failure(LeaseLostException.class).reason());
  }

  @Test
  void waiterWithoutASecondThreadStillReads() throws Exception {
    var end = new CompletableFuture<Void>();
    try {
      while (client.calls.threads.tryStartWaiter(end::join) != null) {
        // Use up the threads.
      }
      startWaiter().close();
      waiter.get().check();
    } finally {
      end.complete(null);
    }
  }

  @Test
  void suspendStartsAgainBehindTheNewerGrants() throws Exception {
    Lease earlier = startWaiter();
    Lease newer = client.hold("c/shared/8", LONG.withTtl(Duration.ofHours(24)));
    cluster.advanceMinutes(61);
    eventually(() -> count(WatchRequest.class) == 2);
    earlier.close();
    awaitLists(2);
    assertFalse(waiter.isDone());
    newer.close();
    assertTrue(waiter.get().sequencers().get(0).token() > newer.token());
  }

  @Test
  void shutdownDoesNotWaitForAWaiter() throws Exception {
    startWaiter();
    client.beginShutdown(HOUR).close();
    failure(ClientClosedException.class);
  }

  @Test
  void maximumBeginsAfterTheWait() throws Exception {
    Lease earlier = client.hold(EXCLUSIVE, LONG);
    var shared =
        new FutureTask<>(() -> client.holdShared("c", LONG.withAtMost(Duration.ofMinutes(5))));
    Threads.daemon("shared", shared).start();
    eventually(() -> !cluster.watches.isEmpty());
    cluster.advanceMinutes(10);
    send(events(WATCH_EVENT_KIND_EXPIRED, earlier.resource()));
    shared.get().check();
    cluster.advanceMinutes(6);
    assertEquals(
        Reason.MAXIMUM_HOLD, assertThrows(LeaseLostException.class, shared.get()::check).reason());
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.InspectRequest;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.MethodDescriptor;
import java.net.SocketAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** What happens in the application and on its machine. */
@Timeout(120)
class BusyHostTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private void assertRenewed(Lease lease) throws InterruptedException {
    cluster.advanceMinutes(30);
    eventually(() -> lease.remaining().toMinutes() > 40);
    lease.check();
  }

  private static Set<Thread> threads(String name) {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getName().startsWith(name))
        .collect(Collectors.toSet());
  }

  /**
   * Makes more first calls than can watch the survey, and lets the client continue once one has
   * been given more time. They are scheduled jobs, whose latest time must move with the deadline.
   */
  private static void assertStartIsExcluded(
      ClientOptions options, Channels channels, CountDownLatch loaded) throws Exception {
    var calls = new Calls(options, options.endpoints, channels);
    try {
      var batch = new ArrayList<Call<?, ?>>();
      var tasks = new ArrayList<FutureTask<?>>();
      while (batch.size() < Window.NEAR_LIMIT + 10) {
        var call =
            new Call<>(Rpc.INSPECT, InspectRequest::getDefaultInstance, Deadline.after(60_000));
        call.latest = Deadline.after(60_000);
        var task = new FutureTask<>(() -> calls.run(call));
        Thread caller = Threads.daemon("first", task);
        caller.start();
        batch.add(call);
        tasks.add(task);
        while (caller.getState() != Thread.State.TIMED_WAITING) {
          Thread.yield();
        }
      }
      long beforeMs = lengthMs(batch.get(0).deadline);
      eventually(() -> lengthMs(batch.get(0).deadline) > beforeMs + 400);
      loaded.countDown();
      for (var task : tasks) {
        task.get();
      }
      for (var call : batch) {
        assertTrue(lengthMs(call.deadline) > 60_000 && lengthMs(call.latest) > 60_000);
      }
    } finally {
      loaded.countDown();
      calls.close();
    }
  }

  private static long lengthMs(Deadline deadline) {
    return deadline.elapsedMs() + deadline.remainingMs();
  }

  @Test
  void slowStartOfTheNetworkThreadIsNoTimeout() throws Exception {
    var options = ClientOptions.defaults().endpoints(cluster.address(0));
    var channels = new NettyChannels(options);
    var loaded = new CountDownLatch(1);
    channels.loop.execute(() -> Threads.uninterruptibly(loaded::await));
    assertStartIsExcluded(options, channels, loaded);
  }

  @Test
  void slowStartOfTheFirstRequestIsNoTimeout() throws Exception {
    var options = ClientOptions.defaults().endpoints(cluster.address(0));
    var loaded = new CountDownLatch(1);
    ClientInterceptor loading =
        new ClientInterceptor() {
          @Override
          public <Q, R> ClientCall<Q, R> interceptCall(
              MethodDescriptor<Q, R> method, CallOptions callOptions, Channel next) {
            Threads.uninterruptibly(loaded::await);
            return next.newCall(method, callOptions);
          }
        };
    var channels =
        new NetworkChannels(options) {
          @Override
          ManagedChannelBuilder<?> builder(String address, ChannelCredentials security) {
            return super.builder(address, security).intercept(loading);
          }
        };
    assertStartIsExcluded(options, channels, loaded);
  }

  @Test
  void timerSurvivesErrors() throws Exception {
    var errors = new AtomicInteger();
    var client =
        cluster.client(options -> {
          options.wallClock =
              () -> {
                if (Thread.currentThread().getName().startsWith("fencepost-")
                    && errors.getAndUpdate(n -> Math.max(0, n - 1)) > 0) {
                  throw new OutOfMemoryError("test");
                }
                return cluster.clock().instant();
              };
          return options;
        });
    Lease lease = client.hold("r", HOUR);
    errors.set(2);
    eventually(() -> errors.get() == 0);
    assertRenewed(lease);
  }

  @Test
  void renewsAndReportsWhileNoThreadCanStart() throws Exception {
    var exhausted = new AtomicBoolean();
    var client =
        cluster.client(options -> {
          options.threadFactory =
              task -> {
                if (exhausted.get()) {
                  throw new OutOfMemoryError("unable to create native thread");
                }
                return new Thread(task);
              };
          return options;
        });
    exhausted.set(true);
    Lease lease = client.hold("r", HOUR);
    var reported = new CountDownLatch(3);
    for (int i = 0; i < 3; i++) {
      lease.onLost(loss -> reported.countDown());
    }
    assertRenewed(lease);
    cluster.advanceMinutes(60);
    reported.await();
  }

  @Test
  void eventLoopThatHasEndedIsReplaced() throws Exception {
    var options = ClientOptions.defaults().endpoints(cluster.address(0));
    options.wallClock = cluster.clock();
    var channels = new NettyChannels(options);
    try (var client = new FencepostClient(options, options.endpoints, channels)) {
      Lease lease = client.elect("r", HOUR);
      channels.loop.shutdownGracefully(0, 0, TimeUnit.SECONDS).sync();
      assertRenewed(lease);
    }
  }

  @Test
  void transportThatGrpcChoosesWorksToo() throws Exception {
    var options = ClientOptions.defaults().endpoints(cluster.address(0));
    options.wallClock = cluster.clock();
    try (var client =
        new FencepostClient(options, options.endpoints, new NetworkChannels(options))) {
      assertRenewed(client.elect("r", HOUR));
    }
  }

  @Test
  void channelInPanicModeIsReplaced() throws Exception {
    var options = ClientOptions.defaults().endpoints(cluster.address(0));
    options.wallClock = cluster.clock();
    var network = new NettyChannels(options);
    var opened = new CopyOnWriteArrayList<ManagedChannel>();
    Channels channels =
        (endpoint, address) -> {
          opened.add(network.open(endpoint, address));
          return opened.getLast();
        };
    try (var log = new Log("io.grpc.internal.ManagedChannelImpl");
        var client = new FencepostClient(options, options.endpoints, channels)) {
      Lease lease = client.elect("r", HOUR);
      // gRPC runs this callback in its synchronization context.
      opened
          .getLast()
          .notifyWhenStateChanged(
              ConnectivityState.SHUTDOWN,
              () -> {
                throw new OutOfMemoryError("test");
              });
      log.await("Panic");
      assertRenewed(lease);
    } finally {
      network.close();
    }
  }

  @Test
  void forgottenConnectionIsReplacedForHoldersAndWaiters() throws Exception {
    var client = cluster.client(options -> options.endpoints(cluster.address(0)));
    Lease lease = client.hold("r", HOUR);
    var forgotten = new CompletableFuture<SocketAddress>();
    cluster.script =
        call -> {
          forgotten.complete(FakeCluster.PEER.get());
          return forgotten.join().equals(FakeCluster.PEER.get()) ? FakeCluster.SILENCE : null;
        };
    var waiter = new FutureTask<>(() -> client.elect("s", HOUR));
    Threads.daemon("waiter", waiter).start();
    forgotten.join();
    // gRPC's keep-alive would not help, because the fake node still answers pings.
    assertRenewed(lease);
    waiter.get().check();
  }

  @Test
  void burstDoesNotDelayRenewals() throws Exception {
    var client = cluster.client();
    Lease lease = client.hold("r", HOUR);
    cluster.on(InspectRequest.class, request -> FakeCluster.SILENCE);
    Deadline firstTimeout = Deadline.after(0);
    var calls = new ArrayList<FutureTask<LockState>>();
    for (int i = 0; i < 2 * Window.NEAR_LIMIT; i++) {
      calls.add(new FutureTask<>(() -> client.inspect("s")));
      Threads.daemon("burst", calls.get(i)).start();
    }
    eventually(() -> cluster.requests(InspectRequest.class).size() >= Window.NEAR_LIMIT);
    assertRenewed(lease);
    int sent = cluster.requests(InspectRequest.class).size();
    long rounds = 1 + firstTimeout.elapsedMs() / Calls.ATTEMPT_MS;
    assertTrue(sent <= rounds * Window.NEAR_LIMIT, sent + " calls");
    cluster.setOutage(false);
    for (var call : calls) {
      call.get();
    }
  }

  @Test
  void cancelledContextOfTheCallerEndsNoRenewal() throws Exception {
    var context = Context.ROOT.withCancellation();
    Lease lease = context.call(() -> cluster.client().hold("r", HOUR));
    context.cancel(null);
    assertRenewed(lease);
  }

  @Test
  void callbackMayCloseTheClientWhichEndsItsThreads() throws Exception {
    Set<Thread> others = threads("fencepost-");
    var client = cluster.client();
    client.hold("r", HOUR).onLost(loss -> client.close());
    Set<Thread> own = new HashSet<>(threads("fencepost-"));
    own.removeAll(others);
    assertFalse(own.isEmpty());
    cluster.advanceMinutes(60);
    eventually(() -> own.stream().noneMatch(Thread::isAlive));
  }
}

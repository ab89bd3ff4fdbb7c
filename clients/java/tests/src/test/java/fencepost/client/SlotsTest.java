package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import java.time.Duration;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadFactory;
import java.util.function.Function;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class SlotsTest {
  private static final String QUEUE = "s/slots/queue";
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final FutureTask<Lease> waiter = new FutureTask<>(() -> client.holdSlot("s", 1, LONG));

  @AfterEach
  void stop() {
    cluster.close();
  }

  private static ListResponse.Builder page(String... suffixes) {
    var page = ListResponse.newBuilder();
    for (String suffix : suffixes) {
      page.addGrantsBuilder().setResource("s/slots/" + suffix);
    }
    return page;
  }

  private int lists() {
    return cluster.requests(ListRequest.class).size();
  }

  /** Sends a waiter through the queue to a free slot, and scripts its other calls. */
  private void afterQueue(Function<Object, Object> script) {
    cluster.script =
        call ->
            call.request() instanceof ListRequest && lists() == 1
                ? page("queue", "0")
                : script.apply(call.request());
  }

  @Test
  void waiterWithoutASecondThreadIsServedInOrder() throws Exception {
    ThreadFactory factory =
        task ->
            new Thread(task) {
              @Override
              public void start() {
                if (getName().equals("fencepost-waiter")) {
                  throw new OutOfMemoryError("unable to create native thread");
                }
                super.start();
              }
            };
    var limited =
        cluster.client(options -> {
          options.threadFactory = factory;
          return options;
        });
    afterQueue(request -> null);
    assertEquals("s/slots/0", limited.holdSlot("s", 2, LONG).resource());
    eventually(() -> !cluster.isLocked(QUEUE));
    assertEquals(QUEUE, cluster.requests(AcquireRequest.class).get(0).getResource());
  }

  private Thread waitAtFullSemaphore(String name) throws Exception {
    client.holdSlot(name, 1, LONG);
    Thread thread = Threads.daemon(name, new FutureTask<>(() -> client.holdSlot(name, 1, LONG)));
    thread.start();
    return thread;
  }

  @Test
  void waiterBeyondTheLimitOfWatchesPolls() throws Exception {
    assertTrue(client.calls.watchPermits.tryAcquire(99));
    Thread first = waitAtFullSemaphore("first");
    eventually(() -> cluster.watches.size() == 1);
    waitAtFullSemaphore("s");
    eventually(() ->
        cluster.requests(ListRequest.class).stream()
                .filter(it -> it.getPrefix().equals("s/slots/"))
                .count()
            >= 5);
    assertEquals(1, cluster.requests(WatchRequest.class).size());

    first.interrupt();
    first.join();
    waitAtFullSemaphore("last");
    eventually(() -> cluster.requests(WatchRequest.class).size() == 2);
  }
}

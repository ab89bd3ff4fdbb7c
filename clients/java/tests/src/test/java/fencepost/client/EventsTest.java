package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.Event.Kind;
import fencepost.guard.InvalidArgumentException;
import java.time.Duration;
import java.time.InstantSource;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class EventsTest {
  private static final Duration TTL = Duration.ofHours(1);
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(TTL);

  private final BlockingQueue<Event> heard = new LinkedBlockingQueue<>();
  private final MemoryCluster memory = MemoryCluster.isolated();
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = inMemory(heard::add);

  @AfterEach
  void stop() {
    memory.close();
    cluster.close();
  }

  private FencepostClient inMemory(Listener listener) {
    return memory.client(ClientOptions.defaults().listener(listener));
  }

  private Event next(String kind, String resource) throws InterruptedException {
    Event event = heard.take();
    assertEquals(kind + " " + resource, event.kind() + " " + event.resource());
    return event;
  }

  private void assertNoMore(FencepostClient source) throws Exception {
    source.hold("last", HOUR);
    next("acquired", "last");
  }

  @Test
  void eachLeaseEndsWithOneEvent() throws Exception {
    Lease lease = client.hold("a", HOUR.withAtLeast(TTL).withReleaseOnMarkFailed());
    Event acquired = next("acquired", "a");
    assertEquals(lease.token(), acquired.token());
    assertEquals(TTL, acquired.ttl());
    Thread.sleep(20);
    lease.close();
    lease.close();
    assertTrue(next("released", "a").duration().toMillis() >= 20);

    Lease revoked = client.elect("b", HOUR);
    next("acquired", "b");
    memory.revoke("b");
    assertInstanceOf(LeaseLostException.class, next("lost", "b").error());
    assertThrows(LeaseLostException.class, revoked::close);

    assertNoMore(client);
    client.close();
    next("lost", "last");
  }

  @Test
  void notAcquiredHasAnErrorOnlyAfterAFailure() throws Exception {
    memory.occupy("r");
    assertThrows(InvalidArgumentException.class, () -> client.hold(" "));
    assertThrows(NotAcquiredException.class, () -> client.hold("r", Duration.ofMillis(30)));
    Event busy = next("not_acquired", "r");
    assertNull(busy.error());
    assertTrue(busy.duration().toMillis() >= 30);
    Thread.currentThread().interrupt();
    var cancelled = assertThrows(InterruptedException.class, () -> client.elect("r"));
    assertSame(cancelled, next("not_acquired", "r").error());
  }

  @Test
  void renewalsReportTheTimeThatWasLeft() throws Exception {
    cluster
        .client(options -> options.endpoints(cluster.address(0)).listener(heard::add))
        .hold("r", HOUR);
    next("acquired", "r");
    cluster.setOutage(true);
    cluster.advanceMinutes(45);
    assertInstanceOf(CallFailedException.class, next("renewal_failed", "r").error());
    Event event = next("renewal_failed", "r");
    cluster.setOutage(false);
    while (event.kind() == Kind.RENEWAL_FAILED) {
      assertEquals(14, event.duration().toMinutes());
      event = heard.take();
    }
    assertEquals(Kind.RENEWED, event.kind());
    assertEquals(14, event.duration().toMinutes());
  }

  @Test
  void lateResponseOfTheFormerNodeIsNoChange() {
    Channels channels = (endpoint, address) -> new MemoryChannel(null);
    var former = new Node("a:1", "a:1", channels);
    var answering = new AnsweringNode(null);
    assertTrue(answering.accept(former, System.nanoTime()));
    long earlier = System.nanoTime() - 1;
    assertTrue(answering.accept(new Node("b:1", "b:1", channels), System.nanoTime()));
    assertFalse(answering.accept(former, earlier));
    assertTrue(answering.accept(former, System.nanoTime()));
  }

  @Test
  void stuckListenerDelaysNeitherRenewalsNorCallbacksNorClosing() throws Exception {
    var end = new CompletableFuture<Void>();
    var stuck = cluster.client(options -> options.listener(event -> end.join()));
    var lost = new CompletableFuture<LeaseLostException>();
    stuck.hold("r", HOUR).onLost(lost::complete);
    for (int i = 0; i < 2; i++) {
      cluster.advanceMinutes(25);
      eventually(() -> cluster.remainingMinutes("r") == 60);
    }
    stuck.close();
    assertTrue(lost.get().getMessage().endsWith("the client was closed"));
    end.complete(null);
  }

  @Test
  void fullQueueDropsNewEventsWithOneWarning() throws Exception {
    var warnings = new Warnings(new Threads(Thread::new), InstantSource.system());
    var events = new EventQueue(heard::add, warnings);
    try (var log = new Log("fencepost.client")) {
      for (int i = 0; i < EventQueue.QUEUE_MAX + 2; i++) {
        events.notAcquired(i < EventQueue.QUEUE_MAX ? "kept" : "dropped", 0, null);
      }
      warnings.flush();
      assertEquals(1, log.count("new events are dropped"));
    }
    events.start();
    for (int i = 0; i < EventQueue.QUEUE_MAX; i++) {
      next("not_acquired", "kept");
    }
    events.nodeChanged("a:1");
    events.close();
    next("node_changed", "");
  }

  @Test
  void throwingListenerGetsLaterEventsWithOneWarning() throws Exception {
    try (var log = new Log("fencepost.client")) {
      var throwing =
          inMemory(event -> {
            heard.add(event);
            Thread.currentThread().interrupt();
            throw new AssertionError();
          });
      throwing.hold("r", HOUR).close();
      next("acquired", "r");
      next("released", "r");
      assertNoMore(throwing);
      assertEquals(1, log.count("the listener has failed"));
    }
  }

  @Test
  void listenerCanCloseTheClientAndItsThreadThenEnds() throws Exception {
    var worker = new CompletableFuture<Thread>();
    inMemory(
            event -> {
              memory.close();
              heard.add(event);
              worker.complete(Thread.currentThread());
            })
        .hold("r", HOUR);
    worker.get().join();
    next("acquired", "r");
    next("lost", "r");
  }
}

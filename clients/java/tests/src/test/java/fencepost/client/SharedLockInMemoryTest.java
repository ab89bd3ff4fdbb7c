package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.FencingTokens;
import fencepost.guard.JdbcGuard;
import fencepost.guard.MarksTable;
import fencepost.guard.Sequencer;
import fencepost.guard.StaleTokenException;
import fencepost.v1.IssuerOuterClass.WatchEvent;
import fencepost.v1.IssuerOuterClass.WatchEventKind;
import java.sql.DriverManager;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The order, the events and the fences of a shared lock. */
@Timeout(120)
class SharedLockInMemoryTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final List<Event> events = new CopyOnWriteArrayList<>();
  private final FencepostClient client =
      cluster.client(ClientOptions.defaults().listener(events::add));

  @AfterEach
  void stop() {
    cluster.close();
  }

  /** Starts a hold, and returns when it has its grant. */
  private <T> Future<T> waiting(Callable<T> hold) throws InterruptedException {
    var task = new FutureTask<>(hold);
    Thread thread = Threads.daemon("waiter", task);
    thread.start();
    eventually(() -> client.renewer.findHeld(it -> it.caller == thread).isPresent());
    return task;
  }

  @Test
  void sidesAreServedInTheOrderOfTheirTokens() throws Exception {
    Lease first = client.holdShared("c");
    Future<ExclusiveLease> second = waiting(() -> client.holdExclusive("c", HOUR));
    Future<Lease> third = waiting(() -> client.holdShared("c", HOUR));
    assertThrows(NotAcquiredException.class, () -> client.holdShared("c"));
    assertFalse(second.isDone());
    first.close();
    second.get().check();
    assertFalse(third.isDone());
    second.get().close();
    third.get().close();
  }

  @Test
  void plainLockRefusesBothSidesUntilItsWorkHasFinished() throws Exception {
    var brief =
        HoldOptions.defaults().withWait(Duration.ofMillis(100)).withTimeout(Duration.ofSeconds(1));
    client.hold(
        "c",
        HoldOptions.defaults().withAtLeast(HOUR),
        plain -> {
          var shared = assertThrows(CallFailedException.class, () -> client.holdShared("c", brief));
          assertTrue(shared.isTemporary() && !shared.canHaveHadEffect());
          var exclusive =
              assertThrows(CallFailedException.class, () -> client.holdExclusive("c", brief));
          assertTrue(exclusive.getMessage().contains("plain lock"), exclusive.getMessage());
        });
    client.holdShared("c").close();
  }

  @Test
  void lastFreeSlotIsFound() throws Exception {
    for (int n = 0; n < 255; n++) {
      cluster.occupy("c/shared/" + n);
    }
    assertEquals("c/shared/255", client.holdShared("c").resource());
    assertThrows(NotAcquiredException.class, () -> client.holdShared("c"));
  }

  @Test
  void grantWithoutWorkHasNoEventsOfALease() throws Exception {
    cluster.occupy("c/shared/0");
    Future<ExclusiveLease> revoked = waiting(() -> client.holdExclusive("c", HOUR));
    cluster.revoke("c/exclusive");
    assertInstanceOf(
        LeaseLostException.class, assertThrows(ExecutionException.class, revoked::get).getCause());
    cluster.revoke("c/shared/0");
    client.holdExclusive("c").close();
    eventually(() -> events.stream().anyMatch(event -> event.kind() == Event.Kind.RELEASED));
    assertEquals(
        List.of("not_acquired c", "acquired c/exclusive", "released c/exclusive"),
        events.stream().map(event -> event.kind() + " " + event.resource()).toList());
  }

  @Test
  void watchAfterAnInspectReportsTheTokenOfAReplacedGrant() throws Exception {
    long old = cluster.occupy("c/exclusive");
    var read = client.calls.inspect("c/exclusive", Deadline.after(60_000)).getHeader();
    var seen = new CopyOnWriteArrayList<WatchEvent>();
    try (var watch =
        new PrefixWatch(
            client.calls, "c/", read, it -> seen.addAll(it.getEventsList()), () -> {})) {
      eventually(watch::isLive);
      long next = cluster.occupy("c/exclusive");
      assertEquals(List.of(old, next), seen.stream().map(it -> it.getToken().getValue()).toList());
      assertEquals(WatchEventKind.WATCH_EVENT_KIND_REVOKED, seen.get(0).getKind());
    }
  }

  @Test
  void exclusiveLeaseHasOneTokenForAllMarksInByteOrder() throws Exception {
    List<Sequencer> all = client.holdExclusive("c").sequencers();
    long token = client.inspect("c/exclusive").token().orElseThrow();
    assertTrue(all.stream().allMatch(it -> it.token() == token));
    assertEquals(
        List.of("c/exclusive", "c/shared/0", "c/shared/1", "c/shared/10", "c/shared/100"),
        all.stream().map(Sequencer::resource).limit(5).toList());
    assertEquals("c/shared/99", all.get(256).resource());
  }

  @ParameterizedTest
  @CsvSource({"h2,jdbc:h2:mem:", "sqlite,jdbc:sqlite::memory:"})
  void guardRefusesTheStaleHolderOfEitherSide(String dialect, String url) throws Exception {
    var guard = new JdbcGuard();
    try (var database = DriverManager.getConnection(url)) {
      database.createStatement().execute(new MarksTable().createSql(dialect));
      Lease paused = client.holdShared("c");
      cluster.revoke(paused.resource());
      ExclusiveLease exclusive = client.holdExclusive("c");
      guard.fenced(database, FencingTokens.of(exclusive, client.hold("other")), it -> {});
      assertThrows(StaleTokenException.class, () -> guard.fenced(database, paused, it -> {}));

      cluster.revoke("c/exclusive");
      Lease lower = client.holdShared("c");
      guard.fenced(database, client.holdShared("c"), it -> {});
      guard.fenced(database, lower, it -> {});
      assertThrows(StaleTokenException.class, () -> guard.fenced(database, exclusive, it -> {}));
    }
  }
}

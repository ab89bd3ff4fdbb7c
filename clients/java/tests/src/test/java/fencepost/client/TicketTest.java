package fencepost.client;

import static fencepost.client.FakeCluster.SILENCE;
import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.TicketRefusedException.Reason;
import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.ResumeRequest;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import io.grpc.Status;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

@Timeout(120)
class TicketTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private final MemoryCluster memory = MemoryCluster.isolated();
  private final FencepostClient client = memory.client();
  private final FakeCluster nodes = new FakeCluster();

  @AfterEach
  void stop() {
    memory.close();
    nodes.close();
  }

  private void assertRefused(Reason reason, String ticket) {
    assertEquals(
        reason, assertThrows(TicketRefusedException.class, () -> client.resume(ticket)).reason());
  }

  private static void assertInvalid(String field, Executable call) {
    assertEquals(field, assertThrows(InvalidArgumentException.class, call).field());
  }

  /** Makes a call, stops it when a node has a request of the type, and returns its failure. */
  private Throwable stopped(Class<?> type, Callable<?> call, Consumer<Thread> stop)
      throws Exception {
    var task = new FutureTask<>(call);
    Thread thread = Threads.daemon("caller", task);
    thread.start();
    eventually(() -> !nodes.requests(type).isEmpty());
    stop.accept(thread);
    return assertThrows(ExecutionException.class, task::get).getCause();
  }

  @Test
  void ticketOutlivesItsSenderAndIsResumedOnceBeforeAWaiter() throws Exception {
    var events = new CopyOnWriteArrayList<String>();
    var options = ClientOptions.defaults().listener(e -> events.add(e.kind() + " " + e.reason()));
    var sender = memory.client(options);
    Lease first = sender.hold("a \"b\" ü");
    String ticket = first.detach(HOUR);
    assertEquals(
        "{\"resource\":\"a \\\"b\\\" ü\",\"holder\":\"%s\",\"token\":\"%d\",\"issuer\":\"memory\"}"
            .formatted(first.holder(), first.token()),
        ticket);
    assertThrows(LeaseLostException.class, first::check);
    assertThrows(LeaseLostException.class, () -> first.detach(HOUR));
    first.close();
    assertThrows(
        TicketRefusedException.class,
        () -> sender.resume(new Ticket("r", "h", 1, "memory").toJson()));
    assertInvalid("ticket", () -> sender.resume(ticket.replace("memory", "other")));
    sender.close();
    assertEquals(List.of("acquired ", "released ", "not_acquired other"), events);

    var waiter = new FutureTask<>(() -> client.hold(first.resource(), HOUR));
    Threads.daemon("waiter", waiter).start();
    while (client.inspect(first.resource()).waiters() == 0) {
      Thread.sleep(1);
    }
    Lease second = client.resume("\uFEFF " + ticket.replace("}", ",\"x\":[{}]}") + "\r\n");
    assertTrue(second.token() > first.token());
    assertRefused(Reason.USED, ticket);
    assertFalse(client.releaseTicket(ticket));
    Lease third = client.resume(second.detach(HOUR));
    assertEquals(1, client.inspect(first.resource()).waiters());
    third.close();
    assertTrue(waiter.get().token() > third.token());
  }

  @Test
  void refusalNamesItsCause() throws Exception {
    String released = client.holdSlot("s", 1).detach(HOUR);
    assertTrue(client.releaseTicket(released));
    assertTrue(client.releaseTicket(released));
    assertRefused(Reason.RELEASED, released);

    String expired = client.hold("r").detach(Duration.ofMillis(100));
    String revoked = client.hold("r", HOUR).detach(HOUR);
    assertRefused(Reason.EXPIRED, expired);
    assertRefused(Reason.UNKNOWN, revoked.replace("\"holder\":\"", "\"holder\":\"x"));
    memory.revoke("r");
    assertRefused(Reason.REVOKED, revoked);
  }

  @Test
  void damagedTicketCausesNoCallWithAnEffect() {
    String good = new Ticket("r", "h", 7, "test").toJson();
    for (String bad :
        List.of(
            "",
            "[]",
            "{}",
            "null",
            good + "x",
            good + good,
            good.replace("}", ""),
            good.replace("\"7\"", "7"),
            good.replace("7", "0"),
            good.replace("7", "+7"),
            good.replace("7", "9223372036854775808"),
            good.replace("\"r\"", "\" r\""),
            good.replace("\"r\"", "\"\\uZZZZ\""),
            good.replace("\"h\"", "\"\""),
            good.replace("test", "other"),
            good.replace("}", ",\"x\":\"" + "ü".repeat(2_048) + "\"}"))) {
      try (var remote = nodes.client(options -> options.clusterId(nodes.ids.get(0)))) {
        assertInvalid("ticket", () -> remote.releaseTicket(bad));
        assertInvalid("ticket", () -> remote.resume(bad));
      }
    }
    assertInvalid("wait", () -> client.resume(good, HoldOptions.defaults().withWait(HOUR)));
    List<Class<?>> types =
        List.of(ResumeRequest.class, ReleaseRequest.class, WithdrawRequest.class);
    for (Class<?> type : types) {
      assertEquals(List.of(), nodes.requests(type));
    }
  }

  @Test
  void cancelledDetachReleasesTheLock() throws Exception {
    Lease lease = nodes.client().hold("r");
    nodes.on(RenewRequest.class, request -> SILENCE);
    assertInstanceOf(
        InterruptedException.class,
        stopped(RenewRequest.class, () -> lease.detach(HOUR), Thread::interrupt));
    eventually(() -> !nodes.isLocked("r"));
  }

  @Test
  void slowDetachIsReleasedNeitherByItsMaximumNorByAShutdown() throws Exception {
    var remote = nodes.client();
    var options = HoldOptions.defaults().withTtl(Duration.ofSeconds(30));
    Lease lease = remote.hold("r", options.withAtMost(Duration.ofSeconds(10)));
    nodes.on(
        RenewRequest.class,
        request ->
            nodes.requests(RenewRequest.class).size() < 5
                ? Status.UNAVAILABLE.asException()
                : null);
    var detach = new FutureTask<>(() -> lease.detach(HOUR));
    Threads.daemon("sender", detach).start();
    eventually(() -> !lease.isHeld());
    nodes.advanceMs(15_000);
    lease.close();
    remote.beginShutdown(HOUR).close();
    assertEquals(lease.token(), Ticket.parse(detach.get()).token());
    assertEquals(List.of(), nodes.requests(ReleaseRequest.class));
  }

  @Test
  void renewalKeepsTheTicketAndItsTimeUntilItExpires() throws Exception {
    String ticket = nodes.client().hold("r").detach(HOUR);
    var keeper = nodes.client();
    for (int i = 0; i < 2; i++) {
      nodes.advanceMinutes(40);
      keeper.renewTicket(ticket);
      assertEquals(60, nodes.remainingMinutes("r"));
    }
    assertInvalid("ticket", () -> client.renewTicket(ticket));
    nodes.advanceMinutes(61);
    var refusal = assertThrows(TicketRefusedException.class, () -> keeper.renewTicket(ticket));
    assertEquals(Reason.EXPIRED, refusal.reason());
    assertFalse(refusal.isTemporary());
  }

  @Test
  void interruptedRenewalReleasesNothing() throws Exception {
    var keeper = nodes.client();
    String ticket = keeper.hold("r").detach(HOUR);
    nodes.calls.clear();
    nodes.on(RenewRequest.class, request -> SILENCE);
    Callable<?> renew =
        () -> {
          keeper.renewTicket(ticket);
          return null;
        };
    assertInstanceOf(
        InterruptedException.class, stopped(RenewRequest.class, renew, Thread::interrupt));
    keeper.close();
    assertTrue(nodes.isLocked("r"));
  }

  @Test
  void ownerExcludesItselfAndSurvivesAResume() throws Exception {
    String owner = "a:" + "🔒".repeat(42);
    var options = HoldOptions.defaults().withOwner(owner).withTtl(HOUR).withWait(Duration.ZERO);
    String ticket = client.hold("r", options).detach(HOUR);
    assertThrows(NotAcquiredException.class, () -> client.hold("r", options));
    assertEquals(Optional.of(ticket), client.ticketOf("r", owner));
    assertEquals(Optional.empty(), client.ticketOf("r", "a"));
    assertInvalid("owner", () -> client.resume(ticket, options));
    assertEquals(Optional.of(client.resume(ticket).detach(HOUR)), client.ticketOf("r", owner));

    assertTrue(client.ticketOf(client.holdSlot("s", 1, options).resource(), owner).isPresent());
    client.holdAll(List.of("a", "b"), options);
    assertTrue(client.ticketOf("b", owner).isPresent());
  }

  @Test
  void badOwnerSendsNothing() {
    var finder = nodes.client();
    for (String owner :
        Arrays.asList(null, "", "x".repeat(45), "a/b", " a", "a ", "a\nb", "\ud800")) {
      assertInvalid("owner", () -> HoldOptions.defaults().withOwner(owner));
      assertInvalid("owner", () -> finder.ticketOf("r", owner));
    }
    assertEquals(List.of(), nodes.calls);
  }
}

package fencepost.examples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.CallFailedException;
import fencepost.client.ClientOptions;
import fencepost.client.Event;
import fencepost.client.ExclusiveLease;
import fencepost.client.FencepostClient;
import fencepost.client.HoldOptions;
import fencepost.client.Holders;
import fencepost.client.Lease;
import fencepost.client.LeaseGroup;
import fencepost.client.LeaseLostException;
import fencepost.client.LiveGrant;
import fencepost.client.MemoryCluster;
import fencepost.client.NotAcquiredException;
import fencepost.client.TicketRefusedException;
import fencepost.guard.JdbcGuard;
import fencepost.guard.MarksTable;
import fencepost.guard.Sequencer;
import fencepost.guard.StaleTokenException;
import java.io.IOException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/**
 * One short example of each feature, which {@code mvn test} runs. They use a cluster in memory. A
 * program gets its client from {@link FencepostClient#fromEnv}.
 */
@Timeout(120)
class FeaturesTest {
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void close() {
    cluster.close();
  }

  @Test
  void holdAndInspect() throws Exception {
    var options =
        HoldOptions.defaults().withTtl(Duration.ofMinutes(1)).withWait(Duration.ofMinutes(1));
    try (Lease lease = client.hold("reports", options)) {
      assertEquals(Optional.of(lease.token()), client.inspect("reports").token());
    }
    assertEquals(Optional.empty(), client.inspect("reports").token());
  }

  @Test
  void listAPrefix() throws Exception {
    try (Lease first = client.hold("workers/a");
        Lease second = client.hold("workers/b")) {
      List<LiveGrant> workers = client.list("workers/").toList();
      assertEquals(2, workers.size());
      assertEquals("workers/a", workers.get(0).resource());
      assertEquals(first.holder(), workers.get(0).holder());
      assertEquals(second.token(), workers.get(1).token());
    }
  }

  @Test
  void leader() throws Exception {
    var terms = new ArrayList<Long>();
    while (terms.size() < 2) { // A service loops until it shuts down.
      try (Lease lease = client.elect("scheduler")) {
        while (true) {
          lease.check();
          terms.add(lease.token()); // Send the token with each write.
          cluster.revoke("scheduler"); // An operator ends the term.
        }
      } catch (LeaseLostException e) {
        // Become a candidate again, unless the client was closed.
        if (!e.isTemporary()) {
          throw e;
        }
      }
    }
    assertTrue(terms.get(0) < terms.get(1));
  }

  @Test
  void watchTheLeader() throws Exception {
    Holders leaders = client.holders("scheduler");
    try (Lease lease = client.elect("scheduler")) {
      assertEquals(lease.holder(), leaders.next().orElseThrow().holder());
    }
    assertEquals(Optional.empty(), leaders.next()); // Each further call waits for a change.
  }

  @Test
  void semaphore() throws Exception {
    try (Lease first = client.holdSlot("exports", 2);
        Lease second = client.holdSlot("exports", 2)) {
      assertEquals("exports/slots/0", first.resource());
      assertEquals("exports/slots/1", second.resource());
      assertThrows(NotAcquiredException.class, () -> client.holdSlot("exports", 2));
    }
  }

  @Test
  void severalResources() throws Exception {
    var accounts = List.of("accounts/7", "accounts/3");
    try (LeaseGroup group = client.holdAll(accounts, Duration.ofMinutes(1))) {
      // Each has its own token. A guard takes the whole group.
      assertNotEquals(group.lease("accounts/3").token(), group.lease("accounts/7").token());
    }
  }

  @Test
  void sharedLock() throws Exception {
    try (Lease first = client.holdShared("catalog");
        Lease second = client.holdShared("catalog")) {
      assertNotEquals(first.resource(), second.resource()); // Each worker has its own slot.
      assertThrows(NotAcquiredException.class, () -> client.holdExclusive("catalog"));
    }
    try (ExclusiveLease lease = client.holdExclusive("catalog", Duration.ofMinutes(1))) {
      lease.check(); // Maintenance runs alone. A fenced transaction takes either kind of lease.
      assertThrows(NotAcquiredException.class, () -> client.holdShared("catalog"));
    }
  }

  @Test
  void ticket() throws Exception {
    String ticket;
    try (Lease lease = client.hold("datasets/7")) {
      ticket = lease.detach(Duration.ofMinutes(10));
    }

    try (Lease lease = client.resume(ticket)) { // in a worker
      assertEquals("datasets/7", lease.resource());
    }

    // A task queue may deliver the ticket twice.
    var refusal = assertThrows(TicketRefusedException.class, () -> client.resume(ticket));
    assertEquals(TicketRefusedException.Reason.USED, refusal.reason());
  }

  @Test
  void releaseTicket() throws Exception {
    String ticket;
    try (Lease lease = client.hold("datasets/7")) {
      ticket = lease.detach(Duration.ofMinutes(10));
    }
    client.releaseTicket(ticket); // The task could not be queued.
    assertEquals(Optional.empty(), client.inspect("datasets/7").token());
  }

  @Test
  void owner() throws Exception {
    try (Lease lease = client.hold("datasets/7", HoldOptions.defaults().withOwner("job-4711"))) {
      lease.detach(Duration.ofMinutes(10));
    }

    // Another process knows only the job's id.
    String ticket = client.ticketOf("datasets/7", "job-4711").orElseThrow();
    client.renewTicket(ticket); // for another 10 minutes
    client.releaseTicket(ticket);
    assertEquals(Optional.empty(), client.ticketOf("datasets/7", "job-4711"));
  }

  @Test
  void minimumHold() throws Exception {
    var options = HoldOptions.defaults().withAtLeast(Duration.ofMinutes(5));
    assertThrows(
        IOException.class,
        () ->
            client.hold(
                "jobs/report",
                options,
                lease -> {
                  throw new IOException("the disk is full"); // A failure releases the lock.
                }));
    client.hold("jobs/report", options, lease -> lease.check()); // The retry succeeds.

    // A second scheduler starts after the job has ended.
    assertThrows(
        NotAcquiredException.class, () -> client.hold("jobs/report", options, lease -> {}));
  }

  @Test
  void minimumHoldWithoutABlock() throws Exception {
    var options =
        HoldOptions.defaults().withAtLeast(Duration.ofMinutes(5)).withReleaseOnMarkFailed();
    try (Lease lease = client.hold("jobs/report", options)) {
      lease.markFailed(); // Call this in the job's catch block, so that a retry gets the lock.
    }
    assertEquals(Optional.empty(), client.inspect("jobs/report").token());
  }

  @Test
  void maximumHold() {
    var options = HoldOptions.defaults().withAtMost(Duration.ofHours(1));
    assertThrows(
        LeaseLostException.class,
        () -> {
          try (Lease lease = client.hold("jobs/import", options)) {
            var lost = new CountDownLatch(1);
            lease.onLost(loss -> lost.countDown());
            // After each step, set the time that the next one may take.
            lease.moveAtMost(Duration.ofMillis(100));
            lost.await(); // This step is stuck.
          }
        });
  }

  @Test
  void timeToStop() throws Exception {
    var options = HoldOptions.defaults().withTtl(Duration.ofHours(1));
    try (Lease lease = client.hold("newsletter", options)) {
      var stop = new CountDownLatch(1);
      lease.onRunningOut(Duration.ofMinutes(10), stop::countDown);
      lease.moveAtMost(Duration.ofMinutes(5)); // An outage uses up the time, too.
      stop.await();
      assertTrue(lease.remaining().toMinutes() > 1); // The work can finish its step.
    }
  }

  @Test
  void timeout() {
    cluster.setAvailable(false);
    var options = HoldOptions.defaults().withTimeout(Duration.ofMillis(100));
    var error = assertThrows(CallFailedException.class, () -> client.hold("reports", options));
    assertTrue(error.isTemporary()); // Run the job again later.
    cluster.setAvailable(true);
  }

  @Test
  void guardRegister() throws Exception {
    Lease old = client.hold("printer");
    old.close();
    try (Lease lease = client.hold("printer")) {
      client.admit(lease); // Use the printer only if this returns.
    }
    assertThrows(StaleTokenException.class, () -> client.admit(old));
  }

  @Test
  void events() throws Exception {
    var events = new LinkedBlockingQueue<Event>();
    try (var observed = cluster.client(ClientOptions.defaults().listener(events::add));
        Lease lease = observed.hold("reports")) {
      Event event = events.take();
      assertEquals(Event.Kind.ACQUIRED, event.kind());
      assertEquals(lease.token(), event.token());
    }
  }

  @Test
  void fencedTransaction() throws Exception {
    var marks = new MarksTable().withIssuer("memory"); // in production, the issuer of your cluster
    var guard = new JdbcGuard(marks);
    try (var connection = DriverManager.getConnection("jdbc:h2:mem:");
        var statement = connection.createStatement()) {
      statement.execute(marks.createSql("h2"));
      statement.execute("CREATE TABLE accounts AS SELECT 1 AS id, 0 AS balance");

      // The block begins and commits the transaction.
      Sequencer old;
      try (Lease lease = client.hold("accounts/1")) {
        guard.fenced(connection, lease, FeaturesTest::deposit);
        old = lease.sequencer();
      }

      // In your own transaction, raise the mark before the first read or write.
      connection.setAutoCommit(false);
      try (Lease lease = client.hold("accounts/1")) {
        guard.raiseMark(connection, lease);
        deposit(connection);
        connection.commit();
      }

      assertThrows(StaleTokenException.class, () -> guard.raiseMark(connection, old));
      connection.rollback();
      var balance = statement.executeQuery("SELECT balance FROM accounts");
      assertTrue(balance.next());
      assertEquals(20, balance.getInt(1));
    }
  }

  private static void deposit(Connection connection) throws SQLException {
    try (var statement = connection.createStatement()) {
      statement.executeUpdate("UPDATE accounts SET balance = balance + 10 WHERE id = 1");
    }
  }
}

package fencepost.stacks.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.client.FencepostClient;
import fencepost.client.Lease;
import fencepost.client.MemoryCluster;
import fencepost.guard.SpringGuard;
import fencepost.guard.StaleTokenException;
import fencepost.shedlock.FencepostLockProvider;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.dao.QueryTimeoutException;
import org.springframework.jdbc.core.JdbcTemplate;

/**
 * Runs the README's examples, which insert.awk puts into this file, against the node in
 * FENCEPOST_ENDPOINTS.
 */
@Timeout(300)
class ReadmeTest {
  private static final String ISSUER = "dev";
  private static Database database;
  private static ConfigurableApplicationContext context;

  private final SpringGuard guard = context.getBean(SpringGuard.class);
  private final JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
  private final DataSource dataSource = context.getBean(DataSource.class);
  private final FencepostClient fencepost = context.getBean(FencepostClient.class);

  @EnableSchedulerLock(defaultLockAtMostFor = "10m")
  static class Beans {
    // README: spring-bean

    @Bean
    FencepostClient fencepost() {
      return FencepostClient.fromEnv();
    }

    @Bean
    FencepostLockProvider lockProvider(FencepostClient client) {
      return new FencepostLockProvider(client);
    }
  }

  static class Bank {
    @Autowired private SpringGuard guard;
    @Autowired private Accounts accounts;

    // README: spring-service
    // README: shedlock
  }

  @Entity(name = "Row")
  @Table(name = "accounts")
  static class Row {
    @Id long id;
    long balance;
    // README: row-mapping
  }

  private static final class Task {
    final String id = UUID.randomUUID().toString();
    String ticket;
  }

  private record Worker(FencepostClient client, SpringGuard guard, JdbcTemplate jdbc) {
    // README: ticket-worker
  }

  private interface Example {
    void run(Lease lease) throws Exception;
  }

  @BeforeAll
  static void start(@TempDir Path project) throws Exception {
    database = Database.withoutMarks("postgresql");
    String[] flyway = Readme.migration(database, project).toArray(String[]::new);
    context = Boot.start(database, List.of(JpaBeans.class, Beans.class, Bank.class), flyway);
    database.execute("CREATE TABLE done_tasks (id text PRIMARY KEY)");
  }

  @AfterAll
  static void stop() {
    context.close();
  }

  @BeforeEach
  void reset() throws SQLException {
    database.execute("UPDATE accounts SET balance = 100");
  }

  private Lease released() throws Exception {
    try (Lease lease = fencepost.hold("accounts/1", Duration.ofMinutes(1))) {
      return lease;
    }
  }

  private void assertFenced(Example example) throws Exception {
    Lease late = released();
    try (Lease lease = fencepost.hold("accounts/1", Duration.ofMinutes(1))) {
      example.run(lease);
    }
    assertThrows(StaleTokenException.class, () -> example.run(late));
    assertEquals(110, database.balance());
  }

  @Test
  void transactional() throws Exception {
    Bank bank = context.getBean(Bank.class);
    Lease late = released();
    // README: spring-caller
    assertThrows(StaleTokenException.class, () -> bank.deposit(late, 1));
    assertEquals(110, database.balance());
  }

  @Test
  void jobWithAMinimumRunsOnce() throws Exception {
    runScheduledJob(fencepost);
    runScheduledJob(fencepost);
    assertEquals(110, database.balance());
  }

  private void runScheduledJob(FencepostClient client) throws InterruptedException {
    // README: scheduled-job
  }

  private void writeReport(Lease lease) {
    context.getBean(Bank.class).deposit(lease, 10);
  }

  @Test
  void ticketSurvivesAnErrorOfTheWorkAndItsDuplicateChangesNothing() throws Exception {
    Task task = send(fencepost);
    String first = task.ticket;
    assertThrows(QueryTimeoutException.class, () -> failingWorker().run(task, false));
    assertThrows(NotAcquiredException.class, () -> fencepost.hold("accounts/1"));
    fencepost.renewTicket(task.ticket);
    worker(fencepost).run(task, false);
    task.ticket = first;
    worker(fencepost).run(task, false);
    assertEquals(110, database.balance());
  }

  @Test
  void lastAttemptReleasesTheLock() throws Exception {
    Task task = send(fencepost);
    assertThrows(QueryTimeoutException.class, () -> failingWorker().run(task, true));
    fencepost.hold("accounts/1").close();
  }

  @Test
  void taskSurvivesKilledWorker() throws Exception {
    Task task = send(fencepost);
    // Nothing renews this grant, as after a kill.
    fencepost.resume(task.ticket).detach(Duration.ofSeconds(1));
    worker(fencepost).run(task, false);
    assertEquals(110, database.balance());
  }

  @Test
  void ticketSurvivesAnOutage() throws Exception {
    try (var cluster = MemoryCluster.isolated(ISSUER)) {
      // Its tokens are below those of the other tests.
      database.execute("DELETE FROM fencing_marks");
      FencepostClient client = cluster.client();
      Task task = send(client);
      cluster.setAvailable(false);
      assertThrows(CallFailedException.class, () -> worker(client).run(task, false));
      cluster.setAvailable(true);
      worker(client).run(task, false);
      assertEquals(110, database.balance());
    }
  }

  @Test
  void ownerFindsItsTicket() throws Exception {
    FencepostClient client = fencepost;
    var task = new Task();
    // README: ticket-owner
    assertEquals(Optional.of(task.ticket), ticket);
    worker(client).run(task, false);
    assertEquals(110, database.balance());
  }

  private static Task send(FencepostClient client) throws Exception {
    var task = new Task();
    // README: ticket
    return task;
  }

  private Worker worker(FencepostClient client) {
    return new Worker(client, guard, jdbc);
  }

  private Worker failingWorker() {
    var failing =
        new JdbcTemplate(dataSource) {
          @Override
          public int update(String sql, Object... values) {
            throw new QueryTimeoutException("the database is busy");
          }
        };
    return new Worker(fencepost, guard, failing);
  }

  @Test
  void noticeSetsTheFlag() throws Exception {
    var stop = new AtomicBoolean();
    try (Lease lease = fencepost.hold("newsletter")) {
      // README: running-out
      lease.moveAtMost(Duration.ofMillis(9_999));
      while (!stop.get()) {
        Thread.sleep(1);
      }
    }
  }

  @Test
  void sharedLock() throws Exception {
    FencepostClient client = fencepost;
    Lease late = client.holdShared("accounts");
    late.close();
    // README: shared-lock
    assertThrows(StaleTokenException.class, () -> guard.fenced(late, () -> {}));
    assertEquals(11_000, database.balance());
  }

  @Test
  void springBlock() throws Exception {
    assertFenced(lease -> {
      // README: spring-block
    });
  }

  @Test
  void jpa() throws Exception {
    try (EntityManager entityManager =
        context.getBean(EntityManagerFactory.class).createEntityManager()) {
      assertFenced(lease -> {
        // README: jpa
      });
    }
  }

  @Test
  void jdbc() throws Exception {
    assertFenced(lease -> {
      // README: jdbc
    });
  }

  @Test
  void scheduledJob() throws Exception {
    Lease late;
    try (Lease lease = fencepost.hold("interest")) {
      late = lease;
    }
    context.getBean(Bank.class).addInterest();
    assertEquals(101, database.balance());
    assertThrows(StaleTokenException.class, () -> database.deposit(late));
  }

  @Test
  void embeddedDatabase(@TempDir Path project) throws Exception {
    Path schema = Files.writeString(project.resolve("schema.sql"), Readme.example("sql h2"));
    try (var embedded =
        Boot.start(
            new Database("h2", ""),
            List.of(JpaBeans.class, Beans.class, Bank.class),
            "spring.sql.init.schema-locations=file:" + schema)) {
      var account = new Account();
      account.id = 1;
      Accounts accounts = embedded.getBean(Accounts.class);
      accounts.save(account);
      Bank bank = embedded.getBean(Bank.class);
      Lease late = released();
      bank.deposit(released(), 10);
      assertThrows(StaleTokenException.class, () -> bank.deposit(late, 1));
      assertEquals(10, accounts.findById(1L).orElseThrow().balance);
    }
  }

  @Test
  void requiredFenceRefusesAWriteWithoutTheGuard(@TempDir Path project) throws Exception {
    Database required = Database.withoutMarks("postgresql");
    String[] flyway = Readme.migration(required, project).toArray(String[]::new);
    Readme.run(Readme.example("sh required-fence"), project);
    try (var fenced =
        Boot.start(required, List.of(JpaBeans.class, Beans.class, Bank.class), flyway)) {
      fenced.getBean(Bank.class).deposit(released(), 10);
    }
    var refusal =
        assertThrows(SQLException.class, () -> required.execute("UPDATE accounts SET balance = 0"));
    assertEquals("ZF006", refusal.getSQLState());
    assertEquals(110, required.balance());
  }

  @Test
  void readOnlyMappingKeepsTheMarkInTheRow() throws Exception {
    database.addTriggers("accounts", "--add-column", "--unnamed-token", "allow");
    Lease lease = released();
    var configuration =
        new Configuration()
            .addAnnotatedClass(Row.class)
            .setProperty("jakarta.persistence.jdbc.url", database.url());
    try (SessionFactory factory = configuration.buildSessionFactory()) {
      factory.inTransaction(session -> {
        Row row = session.find(Row.class, 1L);
        session.doWork(connection -> {
          // README: row
        });
        row.balance = 7;
      });
    }
    assertEquals(7, database.balance());
    assertEquals(lease.token(), database.number("SELECT fencing_token FROM accounts"));
  }
}

package fencepost.stacks.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.client.FencepostClient;
import fencepost.client.Lease;
import fencepost.client.MemoryCluster;
import fencepost.client.TicketRefusedException;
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

  private interface Example {
    void run(Lease lease) throws Exception;
  }

  @BeforeAll
  static void start(@TempDir Path project) throws Exception {
    database = Database.withoutMarks("postgresql");
    String[] flyway = Readme.migration(database, project).toArray(String[]::new);
    context = Boot.start(database, List.of(JpaBeans.class, Beans.class, Bank.class), flyway);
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
  void ticketSurvivesAnErrorOfTheWorkAndRefusesADuplicate() throws Exception {
    Bank bank = context.getBean(Bank.class);
    var failing =
        new Bank() {
          @Override
          public void deposit(Lease lease, long amount) {
            throw new QueryTimeoutException("the database is busy");
          }
        };
    Queue<String> tasks = new ArrayDeque<>();
    send(fencepost, tasks);
    tasks.add(tasks.element());
    work(fencepost, failing, tasks);
    assertThrows(TicketRefusedException.class, () -> work(fencepost, bank, tasks));
    work(fencepost, bank, tasks);
    assertEquals(110, database.balance());
    assertEquals(0, tasks.size());
  }

  @Test
  void ticketSurvivesAnOutage() throws Exception {
    var deposits = new ArrayList<Long>();
    var bank =
        new Bank() {
          @Override
          public void deposit(Lease lease, long amount) {
            deposits.add(amount);
          }
        };
    try (var cluster = MemoryCluster.isolated()) {
      Queue<String> tasks = new ArrayDeque<>();
      FencepostClient client = cluster.client();
      send(client, tasks);
      cluster.setAvailable(false);
      work(client, bank, tasks);
      cluster.setAvailable(true);
      work(client, bank, tasks);
      assertEquals(List.of(10L), deposits);
    }
  }

  @Test
  void ownerFindsItsTicket() throws Exception {
    FencepostClient client = fencepost;
    Queue<String> tasks = new ArrayDeque<>();
    // README: ticket-owner
    assertEquals(Optional.of(tasks.element()), ticket);
    work(client, context.getBean(Bank.class), tasks);
    assertEquals(110, database.balance());
  }

  private static void send(FencepostClient client, Queue<String> tasks) throws Exception {
    // README: ticket
  }

  private static void work(FencepostClient client, Bank bank, Queue<String> tasks)
      throws Exception {
    // README: ticket-worker
  }

  @Test
  void springBlock() throws Exception {
    assertFenced(
        lease -> {
          // README: spring-block
        });
  }

  @Test
  void jpa() throws Exception {
    try (EntityManager entityManager =
        context.getBean(EntityManagerFactory.class).createEntityManager()) {
      assertFenced(
          lease -> {
            // README: jpa
          });
    }
  }

  @Test
  void jdbc() throws Exception {
    assertFenced(
        lease -> {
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
  void readOnlyMappingKeepsTheMarkInTheRow() throws Exception {
    database.execute(Readme.example("sql row-column"));
    Lease lease = released();
    var configuration =
        new Configuration()
            .addAnnotatedClass(Row.class)
            .setProperty("jakarta.persistence.jdbc.url", database.url());
    try (SessionFactory factory = configuration.buildSessionFactory()) {
      factory.inTransaction(
          session -> {
            Row row = session.find(Row.class, 1L);
            session.doWork(
                connection -> {
                  // README: row
                });
            row.balance = 7;
          });
    }
    assertEquals(7, database.balance());
    assertEquals(lease.token(), database.number("SELECT fencing_token FROM accounts"));
  }
}

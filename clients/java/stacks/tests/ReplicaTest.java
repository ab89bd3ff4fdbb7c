package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static fencepost.stacks.tests.Routing.withReplicaKey;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;

import fencepost.guard.SpringGuard;
import fencepost.guard.StaleTokenException;
import fencepost.guard.TransactionMisuseException;
import jakarta.persistence.EntityManagerFactory;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Which database a fenced transaction reads with each {@link Routing}. A read-only database plays a
 * replica that lacks the previous holder's deposit.
 */
@Timeout(120)
class ReplicaTest {
  private static final long OLD = 100;
  private static final long CURRENT = 110;

  private Database primary;
  private ConfigurableApplicationContext context;
  private Boot.Service service;
  private SpringGuard guard;

  static class Routed {
    @Bean
    DataSource dataSource(
        @Value("${routing}") Routing routing,
        @Value("${spring.datasource.url}") String primaryUrl,
        @Value("${replica}") String replicaUrl) {
      return routing.between(
          new DriverManagerDataSource(primaryUrl),
          new DriverManagerDataSource(
              replicaUrl + "&options=-c%20default_transaction_read_only=on"));
    }
  }

  static class RoutedWithJdbcManager extends Routed {
    @Bean
    PlatformTransactionManager transactionManager(DataSource source) {
      return new JdbcTransactionManager(source);
    }
  }

  private void open(Routing routing, Class<?> beans, String... more) throws Exception {
    primary = Database.create("postgresql");
    primary.deposit(token(5));
    var settings = new ArrayList<>(List.of(more));
    settings.add("routing=" + routing);
    settings.add("replica=" + Database.create("postgresql").url());
    context = Boot.start(primary, List.of(JpaBeans.class, beans), settings.toArray(String[]::new));
    service = context.getBean(Boot.Service.class);
    guard = new SpringGuard(context.getBean(PlatformTransactionManager.class));
  }

  @AfterEach
  void close() {
    context.close();
  }

  private Account account() {
    return context.getBean(Accounts.class).findById(1L).orElseThrow();
  }

  private long selectBalance() {
    var jdbc = context.getBean(JdbcTemplate.class);
    return jdbc.queryForObject("SELECT balance FROM accounts", Long.class);
  }

  /** Reads in a read-only method of the service, which asks for the replica. */
  private static <T> T readIn(ThrowingConsumer<Executable> method, Supplier<T> read) {
    var result = new AtomicReference<T>();
    assertDoesNotThrow(() -> withReplicaKey(() -> method.accept(() -> result.set(read.get()))));
    return result.get();
  }

  private void assertOnlyJoinedReadsAreCurrent(Supplier<Long> read) throws Throwable {
    assertEquals(OLD, readIn(service::readOnly, read));
    Runnable reads =
        () -> {
          assertEquals(CURRENT, readIn(service::readOnly, read));
          assertEquals(OLD, readIn(service::readOnlyRequiresNew, read));
          assertEquals(CURRENT, readIn(service::readOnly, read));
        };
    guard.fenced(token(6), reads::run);
    service.required(() -> {
      guard.raiseMark(token(7));
      reads.run();
    });
    assertEquals(7, primary.mark());
    assertThrows(StaleTokenException.class, () -> guard.fenced(token(6), reads::run));
  }

  private void assertReplicaRefusesTheMark() {
    var error =
        assertThrows(
            DataAccessException.class, () -> guard.fenced(token(6), () -> fail("was admitted")));
    assertEquals("25006", assertInstanceOf(SQLException.class, error.getRootCause()).getSQLState());
  }

  /** Binds a session to the thread, as Open Session in View does. */
  private void inView(Runnable request) {
    var factory = context.getBean(EntityManagerFactory.class);
    try (var session = factory.createEntityManager()) {
      TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(session));
      request.run();
    } finally {
      TransactionSynchronizationManager.unbindResource(factory);
    }
  }

  @ParameterizedTest
  @EnumSource
  void withJdbcOnlyASeparateTransactionReadsTheReplica(Routing routing) throws Throwable {
    open(routing, RoutedWithJdbcManager.class);
    assertOnlyJoinedReadsAreCurrent(this::selectBalance);
  }

  @ParameterizedTest
  @EnumSource
  void withJpaOnlyASeparateTransactionReadsTheReplica(Routing routing) throws Throwable {
    open(routing, Routed.class);
    assertOnlyJoinedReadsAreCurrent(() -> account().balance);
    long balance = guard.fencedCall(token(7), () -> readIn(service::readOnly, this::selectBalance));
    assertEquals(CURRENT, balance);
    Account read =
        guard.fencedCall(token(7), () -> readIn(service::readOnlyNotSupported, this::account));
    assertEquals(OLD, read.balance);
  }

  @Test
  void keyAroundTheBlockSendsTheMarkToTheReplica() throws Throwable {
    open(Routing.THREAD_LOCAL, Routed.class);
    withReplicaKey(this::assertReplicaRefusesTheMark);
  }

  @ParameterizedTest
  @EnumSource
  void detachedEntityFromTheReplicaMustBeReadAgain(Routing routing) throws Exception {
    open(routing, Routed.class);
    Account detached = readIn(service::readOnly, this::account);
    guard.fenced(token(6), () -> readIn(service::readOnly, this::account).add(1));
    assertEquals(CURRENT + 1, primary.balance());
    Accounts accounts = context.getBean(Accounts.class);
    assertThrows(
        TransactionMisuseException.class,
        () -> guard.fenced(token(6), () -> accounts.save(detached)));
    Executable raiseAndSave =
        () -> {
          guard.raiseMark(token(6));
          accounts.save(detached);
        };
    assertThrows(TransactionMisuseException.class, () -> service.required(raiseAndSave));
    assertEquals(CURRENT + 1, primary.balance());
    var current = new AtomicReference<Account>();
    guard.fenced(token(6), () -> current.set(account()));
    current.get().add(1);
    guard.fenced(token(6), () -> accounts.save(current.get()));
    assertEquals(CURRENT + 2, primary.balance());
    guard.fenced(token(6), () -> accounts.delete(detached));
    assertEquals(0, primary.number("SELECT COUNT(*) FROM accounts"));
  }

  @ParameterizedTest
  @EnumSource
  void openSessionKeepsItsConnectionToTheReplica(Routing routing) throws Exception {
    open(routing, Routed.class);
    inView(() -> {
      assertEquals(OLD, readIn(service::readOnly, this::account).balance);
      assertReplicaRefusesTheMark();
    });
  }

  @ParameterizedTest
  @EnumSource
  void openSessionThatReleasesItsConnectionIsReloadedFromThePrimary(Routing routing)
      throws Exception {
    open(
        routing,
        Routed.class,
        "spring.jpa.properties.hibernate.connection.handling_mode="
            + "DELAYED_ACQUISITION_AND_RELEASE_AFTER_TRANSACTION");
    inView(() -> {
      Account account = readIn(service::readOnly, this::account);
      // In this mode, Spring does not make the connection read-only.
      assertEquals(routing == Routing.READ_ONLY_DATA_SOURCE ? CURRENT : OLD, account.balance);
      guard.fenced(token(6), () -> account.add(1));
    });
    assertEquals(CURRENT + 1, primary.balance());
  }
}

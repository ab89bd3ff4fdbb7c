package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.FencedBlock;
import fencepost.guard.JdbcGuard;
import fencepost.guard.SpringGuard;
import fencepost.guard.StaleTokenException;
import fencepost.guard.TransactionMisuseException;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** What holds for each transaction manager. */
@Timeout(120)
abstract class SpringCases {
  Database database;
  ConfigurableApplicationContext context;
  Boot.Service service;
  SpringGuard guard;

  static List<String> drivers() {
    return List.of("postgresql", "mariadb", "sqlite", "h2");
  }

  abstract ConfigurableApplicationContext start();

  /** Adds 1 to the balance. */
  abstract void write();

  void open(String driver) throws Exception {
    database = Database.create(driver);
    context = start();
    service = context.getBean(Boot.Service.class);
    guard = new SpringGuard(context.getBean(PlatformTransactionManager.class));
  }

  @AfterEach
  void close() {
    context.close();
  }

  void raiseAndWrite() {
    guard.raiseMark(token(5));
    write();
  }

  static void assertMisuse(String advice, Executable code) {
    String message = assertThrows(TransactionMisuseException.class, code).getMessage();
    assertTrue(message.contains(advice), message);
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void needsATransactionThatCanWrite(String driver) throws Throwable {
    open(driver);
    assertMisuse("another bean", () -> service.withoutProxy(this::raiseAndWrite));
    assertMisuse("call fenced", () -> service.supports(this::raiseAndWrite));
    assertMisuse("read-only", () -> service.readOnly(this::raiseAndWrite));
    assertMisuse("read-only", () -> service.readOnly(() -> guard.fenced(token(5), this::write)));
    assertEquals(0, database.mark());
    service.required(() -> service.supports(this::raiseAndWrite));
    service.supports(() -> guard.fenced(token(5), this::write));
    assertEquals(102, database.balance());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void swallowedRefusalUnlocksTheMarkAndCommitsNothing(String driver) throws Throwable {
    open(driver);
    database.deposit(token(6));
    Executable swallowing =
        () -> {
          write();
          assertThrows(StaleTokenException.class, this::raiseAndWrite);
          database.deposit(token(7));
        };
    var error = assertThrows(RuntimeException.class, () -> service.required(swallowing));
    assertTrue(
        error instanceof UnexpectedRollbackException || error instanceof StaleTokenException);
    assertEquals(120, database.balance());
    guard.fenced(token(7), this::write);
    assertEquals(121, database.balance());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void checkedExceptionRollsTheBlockBack(String driver) throws Throwable {
    open(driver);
    FencedBlock<IOException> failing =
        () -> {
          write();
          throw new IOException();
        };
    assertThrows(IOException.class, () -> guard.fenced(token(5), failing));
    assertEquals(100, database.balance());
    assertEquals(0, database.mark());
  }

  @Test
  void blockReportsThatPostgresHasAbortedIt() throws Throwable {
    open("postgresql");
    var jdbc = context.getBean(JdbcTemplate.class);
    FencedBlock<RuntimeException> swallowing =
        () -> assertThrows(DataAccessException.class, () -> jdbc.execute("SELECT 1 / 0"));
    assertMisuse("has failed", () -> guard.fenced(token(5), swallowing));
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb"})
  void newTransactionDoesNotWaitForTheSuspendedOne(String driver) throws Throwable {
    open(driver);
    service.required(() -> {
      raiseAndWrite();
      assertMisuse("REQUIRES_NEW", () -> service.requiresNew(this::raiseAndWrite));
      service.requiresNew(() -> guard.raiseMark(token("other", 9)));
      assertEquals(9, database.mark());
    });
    assertEquals(101, database.balance());
    service.required(() -> service.requiresNew(this::raiseAndWrite));
    assertEquals(102, database.balance());
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb"})
  void timeoutEndsTheWaitForTheMark(String driver) throws Throwable {
    open(driver);
    try (Connection holder = database.connect()) {
      holder.setAutoCommit(false);
      new JdbcGuard().raiseMark(holder, token(4));
      assertThrows(DataAccessException.class, () -> withTimeout(() -> guard.raiseMark(token(5))));
    }
    assertEquals(0, database.mark());
  }

  /** A repository would translate the exception itself. */
  private void withTimeout(Runnable code) {
    var template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    template.setTimeout(5);
    template.executeWithoutResult(status -> code.run());
  }

  @Test
  void listenerAfterTheCommitCanRaiseTheSameMark() throws Throwable {
    open("postgresql");
    var template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    template.setPropagationBehavior(TransactionTemplate.PROPAGATION_REQUIRES_NEW);
    var listener =
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            template.executeWithoutResult(status -> raiseAndWrite());
          }
        };
    service.required(() -> {
      TransactionSynchronizationManager.registerSynchronization(listener);
      raiseAndWrite();
    });
    assertEquals(102, database.balance());
  }

  @Test
  void listenerCannotJoinTheEndedTransaction() throws Throwable {
    open("postgresql");
    var errors = new ArrayList<String>();
    var listener =
        new TransactionSynchronization() {
          @Override
          public void afterCompletion(int status) {
            try {
              guard.fenced(token(5), SpringCases.this::write);
            } catch (TransactionMisuseException e) {
              errors.add(e.getMessage());
            }
          }
        };
    service.required(() -> TransactionSynchronizationManager.registerSynchronization(listener));
    assertTrue(errors.toString().contains("REQUIRES_NEW"), errors::toString);
    assertEquals(100, database.balance());
  }

  @Test
  void savepointPrecedesTheMark() throws Throwable {
    open("mariadb");
    var source = context.getBean(DataSource.class);
    FencedBlock<SQLException> check =
        () -> Database.assertSavepointPrecedesMark(DataSourceUtils.getConnection(source));
    guard.fenced(token(5), check);
    guard.fenced(token(5), () -> guard.fenced(token(5), check));
    service.required(() -> {
      guard.raiseMark(token(5));
      check.run();
    });
  }

  /** A deadlock has the same effect as this ROLLBACK. */
  @Test
  void noFormCommitsWritesAfterMySqlHasEndedTheTransaction() throws Throwable {
    open("mariadb");
    FencedBlock<RuntimeException> swallowing =
        () -> {
          context.getBean(JdbcTemplate.class).execute("ROLLBACK");
          write();
        };
    Executable onlyMark =
        () -> {
          guard.raiseMark(token(5));
          swallowing.run();
        };
    Executable block = () -> guard.fenced(token(5), swallowing);
    Executable markInBlock =
        () -> {
          guard.fenced(token(5), this::raiseAndWrite);
          swallowing.run();
        };
    assertMisuse("has failed", block);
    for (Executable code : List.of(onlyMark, block, markInBlock)) {
      assertMisuse("has failed", () -> service.required(code));
    }
    assertEquals(100, database.balance());
    service.required(() -> {
      guard.fenced(token(5), this::write);
      guard.fenced(token(5), this::raiseAndWrite);
      guard.fenced(token(5), this::write);
    });
    assertEquals(103, database.balance());
  }

  @Test
  void checkedExceptionCommitsOnlyWithoutARefusal() throws Throwable {
    open("postgresql");
    Executable failing =
        () -> {
          write();
          try {
            guard.raiseMark(token(5));
          } catch (StaleTokenException e) {
            throw new IOException(e);
          }
        };
    Executable admitted =
        () -> {
          raiseAndWrite();
          throw new IOException();
        };
    assertThrows(IOException.class, () -> service.committingCheckedExceptions(admitted));
    database.deposit(token(6));
    assertThrows(RuntimeException.class, () -> service.committingCheckedExceptions(failing));
    assertEquals(111, database.balance());
  }

  @Test
  void eachManagerNeedsItsOwnGuard() throws Throwable {
    open("mariadb");
    Database second = Database.create("postgresql");
    var manager = new DataSourceTransactionManager(new DriverManagerDataSource(second.url()));
    var secondGuard = new SpringGuard(manager);
    Executable wrongGuard =
        () -> {
          assertMisuse("this manager", () -> secondGuard.raiseMark(token(5)));
          write();
        };
    assertMisuse("this manager", () -> service.required(wrongGuard));
    assertEquals(100, database.balance());

    guard.fenced(token(5), () -> secondGuard.fenced(token(5), this::raiseAndWrite));
    assertEquals(101, database.balance());
    assertEquals(5, second.mark());
  }
}

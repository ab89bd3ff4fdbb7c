package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.JdbcGuard;
import fencepost.guard.OldSnapshotException;
import fencepost.guard.SpringGuard;
import fencepost.guard.StaleTokenException;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;

/** SpringGuard with the JdbcTransactionManager that Spring Boot chooses if JPA is absent. */
class SpringJdbcTest extends SpringCases {
  private static final class Failure extends RuntimeException {
    private static final long serialVersionUID = 1;
  }

  @Override
  ConfigurableApplicationContext start() {
    var started = Boot.start(database, List.of(Guard.class));
    assertInstanceOf(
        JdbcTransactionManager.class, started.getBean(PlatformTransactionManager.class));
    return started;
  }

  /** Spring inspects the class of a bean, which must not need JPA. */
  static class Guard {
    @Bean
    SpringGuard guard(PlatformTransactionManager manager) {
      return new SpringGuard(manager);
    }
  }

  @Override
  void write() {
    context.getBean(JdbcTemplate.class).update("UPDATE accounts SET balance = balance + 1");
  }

  private void rollBackNested(Executable code) {
    Executable failing =
        () -> {
          code.execute();
          throw new Failure();
        };
    assertThrows(Failure.class, () -> service.nested(failing));
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void savepointsAreSafeAfterTheMarkAndAroundABlock(String driver) throws Throwable {
    open(driver);
    service.required(() -> {
      raiseAndWrite();
      rollBackNested(this::write);
      rollBackNested(() -> guard.fenced(token("other", 9), this::write));
      service.nested(() -> guard.fenced(token(6), this::write));
    });
    guard.fenced(token(6), () -> rollBackNested(this::write));
    assertEquals(102, database.balance());
    assertEquals(6, database.mark());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void savepointCannotUndoAMarkThatLaterWritesNeed(String driver) throws Throwable {
    open(driver);
    assertMisuse("nested", () -> service.required(() -> service.nested(this::raiseAndWrite)));
    Executable hidden =
        () -> {
          rollBackNested(() -> service.required(this::raiseAndWrite));
          write();
        };
    assertMisuse("has undone the mark", () -> service.required(hidden));
    assertEquals(100, database.balance());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void refusalOutlastsTheRollbackToASavepoint(String driver) throws Throwable {
    open(driver);
    database.deposit(token(6));
    Executable refused = () -> service.nested(() -> guard.fenced(token(5), this::write));
    Executable swallowing =
        () -> {
          write();
          assertThrows(StaleTokenException.class, () -> service.nested(refused));
        };
    assertThrows(StaleTokenException.class, () -> service.required(swallowing));
    assertEquals(110, database.balance());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void jdbcGuardLeavesSpringsTransactionAlone(String driver) throws Throwable {
    open(driver);
    var source = new TransactionAwareDataSourceProxy(context.getBean(DataSource.class));
    Executable block = () -> new JdbcGuard().fenced(source, token(5), c -> Database.add(c, 10));
    service.required(() -> {
      write();
      assertMisuse("use SpringGuard", block);
      assertEquals(100, database.balance());
    });
    block.execute();
    assertEquals(111, database.balance());
  }

  @Test
  void serversOwnRollbackDoesNotHideAnOldSnapshot() throws Throwable {
    open("mariadb&sessionVariables=innodb_snapshot_isolation=ON");
    Executable late =
        () -> {
          context.getBean(JdbcTemplate.class).queryForList("SELECT * FROM accounts");
          database.deposit(token(4));
          service.nested(() -> guard.fenced(token(5), this::write));
        };
    database.deposit(token(3));
    var error = assertThrows(OldSnapshotException.class, () -> service.required(late));
    assertEquals(1020, ((SQLException) error.getCause()).getErrorCode());
  }
}

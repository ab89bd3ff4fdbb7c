package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.zaxxer.hikari.HikariDataSource;
import fencepost.guard.FencingTokens;
import fencepost.guard.JdbcGuard;
import fencepost.guard.JpaGuard;
import fencepost.guard.OldSnapshotException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.logging.LogManager;
import java.util.stream.Stream;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** In MySQL, even a block that begins its transaction can have an old snapshot. */
@Timeout(120)
class OldSnapshotTest {
  private static final FencingTokens GROUP = FencingTokens.of(token("a", 5), token("b", 5));
  private static final String READ = "SELECT * FROM accounts";

  private final JdbcGuard guard = new JdbcGuard();
  private final HikariDataSource pool = new HikariDataSource();
  private Database database;

  /** Statements that leave a transaction open, although the driver reports auto-commit. */
  static Stream<Arguments> hiddenTransactions() {
    String chain = "SET completion_type = 'CHAIN'; BEGIN; COMMIT; SET completion_type = DEFAULT;";
    String localState = "mysql&useLocalSessionState=true&elideSetAutoCommits=true";
    return Stream.concat(
        Stream.of("START TRANSACTION WITH CONSISTENT SNAPSHOT", "CALL leave_open()", chain + READ)
            .flatMap(sql -> Stream.of(Arguments.of("mariadb", sql), Arguments.of("mysql", sql))),
        Stream.of(
            Arguments.of("mysql", "SET autocommit = 0;" + READ),
            Arguments.of(localState + "&sessionVariables=autocommit=0", READ)));
  }

  private void open(String driver) throws Exception {
    LogManager.getLogManager().reset();
    database = Database.create(driver.split("&")[0]);
    database.execute("CREATE PROCEDURE leave_open() BEGIN START TRANSACTION; " + READ + "; END");
    // Only the pool gets the driver's options.
    pool.setJdbcUrl(database.url() + driver.substring(database.dialect().length()));
    pool.setMaximumPoolSize(1);
  }

  @AfterEach
  void close() {
    pool.close();
  }

  /** Runs statements on the pool's connection, and then lets another holder pass. */
  private void outdateSnapshot(String statements, FencingTokens tokens) throws SQLException {
    try (Connection connection = pool.getConnection()) {
      for (String sql : statements.split(";")) {
        Database.execute(connection, sql);
      }
    }
    database.deposit(tokens);
  }

  @ParameterizedTest
  @MethodSource("hiddenTransactions")
  void jdbcBlockIsRefusedAndCanBeRetried(String driver, String statements) throws Exception {
    open(driver);
    outdateSnapshot(statements, token(5));
    JdbcGuard.Call<List<String>, SQLException> read = c -> Database.rows(c, List.of("accounts"));
    assertThrows(OldSnapshotException.class, () -> guard.fencedCall(pool, token(6), read));
    assertEquals(List.of("accounts|1|110"), guard.fencedCall(pool, token(6), read));
  }

  @ParameterizedTest
  @MethodSource("hiddenTransactions")
  void jpaBlockIsRefused(String driver, String statements) throws Exception {
    open(driver);
    var configuration = new Configuration();
    configuration.getProperties().put("jakarta.persistence.nonJtaDataSource", pool);
    try (SessionFactory factory = configuration.buildSessionFactory();
        Session session = factory.openSession()) {
      outdateSnapshot(statements, GROUP);
      assertThrows(
          OldSnapshotException.class, () -> new JpaGuard().fenced(session, GROUP, () -> {}));
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"BEFORE INSERT", "AFTER UPDATE"})
  void blockIsRefusedIfATriggerReadsBeforeTheWait(String event) throws Exception {
    open("mariadb");
    database.deposit(GROUP);
    database.execute(
        "CREATE TRIGGER early %s ON fencing_marks FOR EACH ROW".formatted(event)
            + " SELECT COUNT(*) INTO @entries FROM entries");
    var waiter = new FutureTask<Void>(() -> guard.fencedCall(pool, GROUP, connection -> null));
    try (Connection holder = database.connect()) {
      guard.fenced(
          holder,
          token("b", 5),
          connection -> {
            new Thread(waiter).start();
            database.awaitLockWaiters(1);
          });
    }
    var failure = assertThrows(ExecutionException.class, waiter::get);
    assertInstanceOf(OldSnapshotException.class, failure.getCause());
  }
}

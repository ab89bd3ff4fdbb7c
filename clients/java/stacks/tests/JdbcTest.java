package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import fencepost.guard.FencingTokens;
import fencepost.guard.ForeignTokenException;
import fencepost.guard.JdbcGuard;
import fencepost.guard.MarksTable;
import fencepost.guard.MissingTableException;
import fencepost.guard.OldSnapshotException;
import fencepost.guard.Sequencer;
import fencepost.guard.StaleTokenException;
import fencepost.guard.TransactionMisuseException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** JdbcGuard with each driver, behind a pool of one connection. */
@Timeout(120)
class JdbcTest {
  private static final String SNAPSHOTS = "mariadb&sessionVariables=innodb_snapshot_isolation=ON";

  private final JdbcGuard guard = new JdbcGuard();
  private final HikariDataSource pool = new HikariDataSource();
  private Database database;

  static List<String> servers() {
    return List.of(
        "postgresql",
        "postgresql&autosave=always&cleanupSavepoints=true&preferQueryMode=simple",
        "mariadb",
        "mariadb&useAffectedRows=true&useServerPrepStmts=true",
        "mysql",
        "mysql&useAffectedRows=true&useLocalTransactionState=true&characterEncoding=latin1");
  }

  private void open(String driver) throws Exception {
    database = Database.create(driver);
    pool.setJdbcUrl(database.url());
    pool.setMaximumPoolSize(1);
  }

  @AfterEach
  void close() {
    pool.close();
  }

  @Test
  void blockLeavesATransactionThatSqlHasBegun() throws Exception {
    open("postgresql");
    try (Connection connection = database.connect()) {
      Database.execute(connection, "BEGIN");
      Database.add(connection, 1);
      assertThrows(
          TransactionMisuseException.class, () -> guard.fenced(connection, token(5), c -> {}));
      assertEquals(100, database.balance());
      Database.execute(connection, "COMMIT");
    }
    assertEquals(101, database.balance());
  }

  @Test
  void refusesTransactionReplay() throws Exception {
    open("mariadb&transactionReplay=false");
    database.deposit(token(5));
    pool.setJdbcUrl(database.url().replace("&transactionReplay=false", ""));
    pool.addDataSourceProperty("transactionReplay", "1");
    var error =
        assertThrows(
            TransactionMisuseException.class,
            () -> guard.fenced(pool, token(6), connection -> Database.add(connection, 1)));
    assertTrue(error.getMessage().contains("turn off transactionReplay"), error::getMessage);
    assertEquals(5, database.mark());
    assertEquals(110, database.balance());
  }

  @ParameterizedTest
  @MethodSource("servers")
  void commitsAlthoughThePoolTurnsAutoCommitOff(String driver) throws Exception {
    open(driver);
    pool.setAutoCommit(false);
    var highest = new Sequencer(Long.MAX_VALUE, "🔒", Optional.of("é🔒"));
    guard.fenced(pool, highest, connection -> Database.add(connection, 1));
    guard.fenced(pool, highest, connection -> Database.add(connection, 1));
    assertEquals(102, database.balance());
    var lower = new Sequencer(Long.MAX_VALUE - 1, highest.resource(), highest.issuer());
    var stale = assertThrows(StaleTokenException.class, () -> guard.fenced(pool, lower, c -> {}));
    assertEquals(Long.MAX_VALUE, stale.required());
  }

  @ParameterizedTest
  @MethodSource("servers")
  void refusalUnlocksTheMarkAndStopsWritesUntilTheTransactionEnds(String driver) throws Exception {
    open(driver);
    database.deposit(token(6));
    try (Connection connection = pool.getConnection()) {
      connection.setAutoCommit(false);
      Database.add(connection, 1);
      assertThrows(StaleTokenException.class, () -> guard.raiseMark(connection, token(5)));
      database.deposit(token(7));
      for (int attempt = 0; attempt < 2; attempt++) {
        assertThrows(SQLException.class, () -> Database.add(connection, 1));
      }
    }
    assertEquals(120, database.balance());
    try (Connection connection = pool.getConnection()) {
      Database.add(connection, 1);
    }
    assertEquals(121, database.balance());
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "postgresql&options=-c%20lock_timeout=50",
        "mariadb&sessionVariables=innodb_lock_wait_timeout=0"
      })
  void swallowedLockTimeoutCommitsNothing(String driver) throws Exception {
    open(driver);
    try (Connection holder = database.connect();
        Connection connection = pool.getConnection()) {
      holder.setAutoCommit(false);
      guard.raiseMark(holder, token(5));
      connection.setAutoCommit(false);
      Database.add(connection, 1);
      assertThrows(SQLException.class, () -> guard.raiseMark(connection, token(6)));
      assertThrows(SQLException.class, () -> Database.add(connection, 1));
      connection.commit();
    }
    assertEquals(100, database.balance());
  }

  @ParameterizedTest
  @ValueSource(strings = {"mariadb", "mysql", SNAPSHOTS})
  void oldSnapshotCanBeRetried(String driver) throws Exception {
    open(driver);
    try (Connection connection = pool.getConnection()) {
      connection.setAutoCommit(false);
      // The mark is missing in the first snapshot, and outdated in the second.
      for (int round = 0; round < 2; round++) {
        Database.execute(connection, "SELECT * FROM accounts");
        database.deposit(token(5));
        assertThrows(OldSnapshotException.class, () -> guard.raiseMark(connection, token(5)));
        connection.rollback();
      }
      guard.raiseMark(connection, token(6));
      connection.commit();
    }
    assertEquals(6, database.mark());
  }

  @ParameterizedTest
  @ValueSource(strings = {"mariadb", "mysql"})
  void savepointPrecedesTheMark(String driver) throws Exception {
    open(driver);
    guard.fenced(pool, token(5), Database::assertSavepointPrecedesMark);
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb", "mysql", "sqlite", "h2"})
  void tokensAndNamesAreNotTakenForErrorCodes(String driver) throws Exception {
    open(driver);
    for (long code : new long[] {1020, 1146, 1176, 1213, 1305, 1690, 40001, 42102}) {
      String name = code + " 42P01 25P02 no such table";
      database.deposit(token(name, code + 1));
      var stale = FencingTokens.of(token(name, code), token(code));
      assertThrows(StaleTokenException.class, () -> guard.fenced(pool, stale, c -> {}));
      var foreign = new Sequencer(code, name, Optional.of(name));
      assertThrows(ForeignTokenException.class, () -> guard.fenced(pool, foreign, c -> {}));
    }
  }

  /** A deadlock has the same effect as this ROLLBACK. */
  @ParameterizedTest
  @ValueSource(strings = {"mariadb", "mysql"})
  void blockDoesNotCommitWritesAfterMySqlHasEndedItsTransaction(String driver) throws Exception {
    open(driver);
    JdbcGuard.Block<SQLException> block =
        connection -> {
          Database.execute(connection, "ROLLBACK");
          Database.add(connection, 1);
        };
    assertThrows(TransactionMisuseException.class, () -> guard.fenced(pool, token(5), block));
    assertEquals(100, database.balance());
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "mariadb", "mysql"})
  void usesATableInAnotherSchema(String driver) throws Exception {
    open(driver);
    String name = "Other_" + System.nanoTime();
    var table = new MarksTable(name + ".Order");
    var other = new JdbcGuard(table);
    var missing =
        assertThrows(MissingTableException.class, () -> other.fenced(pool, token(5), c -> {}));
    assertTrue(missing.getMessage().contains("--guard-table " + name + ".Order --no-triggers"));
    database.execute("CREATE SCHEMA " + (driver.equals("postgresql") ? '"' + name + '"' : name));
    database.execute(table.createSql(database.dialect()));
    other.fenced(pool, token(5), c -> {});
    assertThrows(StaleTokenException.class, () -> other.fenced(pool, token(4), c -> {}));
    assertEquals(0, database.mark());
  }
}

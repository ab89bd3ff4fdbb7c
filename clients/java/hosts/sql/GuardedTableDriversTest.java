package fencepost.hosts;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import fencepost.guard.GuardedTable;
import fencepost.guard.RowNotFoundException;
import fencepost.guard.StaleTokenException;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** GuardedTable with real drivers behind HikariCP. The script .ci/hosts-sql starts the servers. */
class GuardedTableDriversTest {
  private static final GuardedTable TABLE = new GuardedTable("accounts").withUnmappedColumn();
  private final HikariDataSource pool = new HikariDataSource();
  private Connection connection;

  static List<String> urls() {
    String postgres =
        "jdbc:postgresql://127.0.0.1:" + System.getenv("POSTGRES_PORT") + "/postgres?user=postgres";
    String mysql = "://127.0.0.1:" + System.getenv("MYSQL_PORT") + "/guards?user=root";
    // The private server has no TLS, which this driver expects.
    String mariadb = "jdbc:mariadb" + mysql + "&sslMode=disable";
    return List.of(
        postgres,
        postgres + "&preferQueryMode=simple",
        mariadb,
        mariadb + "&useAffectedRows=true&useServerPrepStmts=true",
        "jdbc:mysql" + mysql,
        "jdbc:mysql" + mysql + "&useAffectedRows=true&rewriteBatchedStatements=true",
        "jdbc:sqlite::memory:");
  }

  @AfterEach
  void close() {
    pool.close();
  }

  @ParameterizedTest
  @MethodSource("urls")
  void columnAdmitsOnlyTokensThatItStoresExactly(String url) throws SQLException {
    connect(url);
    var limits = new HashMap<>(Map.of("BIGINT", Long.MAX_VALUE, "NUMERIC(20)", Long.MAX_VALUE));
    limits.put("DOUBLE PRECISION", (1L << 53) - 1);
    if (url.contains("/guards")) {
      limits.putAll(Map.of("INT", (1L << 31) - 2, "FLOAT", (1L << 24) - 1));
      limits.putAll(Map.of("DECIMAL(12, 2)", 9_999_999_998L, "BIGINT UNSIGNED", Long.MAX_VALUE));
    } else if (url.contains("postgres")) {
      limits.putAll(Map.of("INT", (1L << 31) - 1, "REAL", (1L << 24) - 1));
    }
    for (String type : limits.keySet()) {
      long limit = limits.get(type);
      create(type, "(1, 0, NULL)");
      write(limit, 1, 1);
      write(limit, 1, 1);
      var stale = assertThrows(StaleTokenException.class, () -> write(limit - 1, 1, 2), type);
      assertEquals(limit, stale.required(), type);
      assertThrows(RowNotFoundException.class, () -> write(limit, 2, 2), type);
      if (limit < Long.MAX_VALUE) {
        assertFails("only up to " + limit, () -> write(limit + 1, 1, 2));
      }
      assertEquals(1, sum(), type);
    }
    create("VARCHAR(20)", "(1, 0, '10')");
    assertFails("integer type", () -> write(9, 1, 1));
    assertEquals(0, sum());
  }

  @ParameterizedTest
  @MethodSource("urls")
  void ambiguousKeyAndMisspelledColumnsWriteNothing(String url) throws SQLException {
    connect(url);
    create("BIGINT", "(1, 0, 1), (1, 0, 10)");
    assertFails("not unique", () -> write(5, 1, 1));
    Map<String, ?> values = Map.of("balance", 1);
    assertFails("typo", () -> TABLE.update(connection, 20, Map.of("typo", "typo"), values));
    var misspelled = new GuardedTable("accounts", "typo");
    assertFails("typo", () -> misspelled.update(connection, 20, Map.of("id", 1), values));
    assertEquals(0, sum());
  }

  @ParameterizedTest
  @MethodSource("urls")
  void lockedTable(String url) throws SQLException {
    connect(url);
    create("BIGINT", "(1, 0, 5)");
    if (url.contains("/guards")) {
      connection.createStatement().execute("LOCK TABLES accounts WRITE");
    }
    write(6, 1, 1);
    assertThrows(StaleTokenException.class, () -> write(5, 1, 2));
    assertEquals(1, sum());
  }

  @Test
  void writeLocksNoAttachedDatabase(@TempDir Path directory) throws SQLException {
    connect("jdbc:sqlite::memory:");
    create("BIGINT", "(1, 0, NULL)");
    Path file = directory.resolve("other");
    connection.createStatement().execute("ATTACH '" + file + "' AS other");
    try (Connection other = DriverManager.getConnection("jdbc:sqlite:" + file)) {
      other.createStatement().execute("BEGIN EXCLUSIVE");
      write(5, 1, 1);
      write(6, 1, 2);
      var mapped = new GuardedTable("accounts");
      assertFails(
          "no enabled triggers", () -> mapped.update(connection, 7, Map.of("id", 1), Map.of()));
    }
    assertEquals(2, sum());
  }

  @Test
  void serializableWritersOfDifferentRowsDoNotConflict() throws SQLException {
    String postgres = urls().get(0);
    connect(postgres);
    create("BIGINT", "(1, 0, 0)");
    try (Statement statement = connection.createStatement();
        Connection first = DriverManager.getConnection(postgres);
        Connection second = DriverManager.getConnection(postgres)) {
      statement.execute("ALTER TABLE accounts ADD PRIMARY KEY (id), SET (fillfactor = 50)");
      statement.execute("INSERT INTO accounts SELECT generate_series(2, 5000), 0, 0");
      statement.execute("VACUUM ANALYZE accounts");
      List<Connection> writers = List.of(first, second);
      for (Connection writer : writers) {
        writer.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
        writer.setAutoCommit(false);
      }
      int turn = 0;
      for (int id : List.of(1000, 3000, 3001, 1001)) {
        TABLE.update(writers.get(turn++ % 2), 5, Map.of("id", id), Map.of("balance", 1));
      }
      first.commit();
      second.commit();
    }
    assertEquals(4, sum());
  }

  private void connect(String url) throws SQLException {
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(1);
    pool.setConnectionInitSql(url.contains("/guards") ? "SET sql_mode = ''" : null);
    connection = pool.getConnection();
  }

  private void create(String type, String rows) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute("DROP TABLE IF EXISTS accounts");
      statement.execute("CREATE TABLE accounts (id INT, balance INT, fencing_token " + type + ")");
      statement.execute("INSERT INTO accounts VALUES " + rows);
    }
  }

  private void write(long token, int id, int balance) throws SQLException {
    TABLE.update(connection, token, Map.of("id", id), Map.of("balance", balance));
  }

  private long sum() throws SQLException {
    try (Statement statement = connection.createStatement();
        ResultSet row = statement.executeQuery("SELECT SUM(balance) FROM accounts")) {
      row.next();
      return row.getLong(1);
    }
  }

  private static void assertFails(String cause, Executable call) {
    String message = assertThrows(SQLException.class, call).getMessage();
    assertTrue(message.contains(cause), message);
  }
}

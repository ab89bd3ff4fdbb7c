package fencepost.stacks.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import fencepost.guard.FencingTokens;
import fencepost.guard.JdbcGuard;
import fencepost.guard.MarksTable;
import fencepost.guard.Sequencer;
import java.io.File;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.UUID;

/**
 * A new database on a server of .ci/databases, in a file or in memory. Account 1 has the balance
 * 100.
 */
record Database(String dialect, String url) {
  /**
   * The driver is postgresql, mariadb, mysql, sqlite or h2, and options of the URL may follow it.
   */
  static Database withoutMarks(String driver) throws Exception {
    String scheme = driver.split("&")[0];
    String options = driver.substring(scheme.length());
    String name = "java_" + UUID.randomUUID().toString().replace("-", "");
    Database database;
    if (scheme.equals("sqlite")) {
      File file = File.createTempFile(name, ".db");
      file.deleteOnExit();
      database = new Database("sqlite", "jdbc:sqlite:" + file + "?journal_mode=WAL" + options);
    } else if (scheme.equals("h2")) {
      database = new Database("h2", "jdbc:h2:mem:" + name + ";DB_CLOSE_DELAY=-1;USER=sa");
    } else {
      boolean postgres = scheme.equals("postgresql");
      String dialect = postgres ? "postgres" : scheme;
      String port = System.getenv(postgres ? "POSTGRES_PORT" : "MYSQL_PORT");
      String url = "jdbc:" + scheme + "://127.0.0.1:" + port + "/%s?user=%s";
      if (scheme.equals("mariadb")) {
        url += "&sslMode=disable"; // The private server has no TLS, which driver 4 expects.
      }
      String user = postgres ? "postgres" : "root";
      new Database(dialect, url.formatted(postgres ? "postgres" : "guards", user))
          .execute("CREATE DATABASE " + name);
      database = new Database(dialect, url.formatted(name, user) + options);
    }
    database.execute("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)");
    database.execute("CREATE TABLE entries (id BIGINT PRIMARY KEY, account_id BIGINT)");
    database.execute("INSERT INTO accounts VALUES (1, 100)");
    return database;
  }

  static Database create(String driver) throws Exception {
    Database database = withoutMarks(driver);
    database.execute(new MarksTable().createSql(database.dialect));
    return database;
  }

  static Sequencer token(long token) {
    return token("accounts/1", token);
  }

  static Sequencer token(String resource, long token) {
    return new Sequencer(token, resource, Optional.of("prod"));
  }

  static void add(Connection connection, long amount) throws SQLException {
    execute(connection, "UPDATE accounts SET balance = balance + " + amount + " WHERE id = 1");
  }

  static void execute(Connection connection, String sql) throws SQLException {
    try (var statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }

  /** In MySQL, shows the order by undoing the table's only mark, which must be new. */
  static void assertSavepointPrecedesMark(Connection connection) throws SQLException {
    assertEquals(1, rows(connection, List.of("fencing_marks")).size());
    execute(connection, "ROLLBACK TO SAVEPOINT fencepost_block");
    assertEquals(List.of(), rows(connection, List.of("fencing_marks")));
  }

  /** Returns the sorted rows, without the column {@code version}, which counts flushes. */
  static List<String> rows(Connection connection, List<String> tables) throws SQLException {
    var rows = new ArrayList<String>();
    for (String table : tables) {
      try (var statement = connection.createStatement()) {
        var row = statement.executeQuery("SELECT * FROM " + table);
        while (row.next()) {
          var text = new StringBuilder(table);
          for (int i = 1; i <= row.getMetaData().getColumnCount(); i++) {
            if (!row.getMetaData().getColumnName(i).equals("version")) {
              text.append('|').append(row.getString(i));
            }
          }
          rows.add(text.toString());
        }
      }
    }
    return rows.stream().sorted().toList();
  }

  void execute(String sql) throws SQLException {
    try (Connection connection = connect()) {
      execute(connection, sql);
    }
  }

  Connection connect() throws SQLException {
    return DriverManager.getConnection(url);
  }

  /** Applies the script of {@code guard sql --table}. */
  void addTriggers(String table, String... flags) throws Exception {
    var command = new ArrayList<>(List.of(System.getenv("FENCEPOST_BINARY"), "guard", "sql"));
    command.addAll(List.of("--dialect", dialect, "--table", table));
    command.addAll(List.of(flags));
    Process process =
        new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    var script = new String(process.getInputStream().readAllBytes(), UTF_8);
    assertEquals(0, process.waitFor());
    try (Connection connection = connect();
        var statement = connection.createStatement()) {
      if (dialect.startsWith("m")) {
        for (String sql : statements(script)) {
          statement.execute(sql);
        }
        return;
      }
      // In SQLite, only this method runs several statements, and only the shell knows dot commands.
      statement.executeUpdate(script.replace("\n.", "\n-- ."));
    }
  }

  /** Splits a script as the client of MySQL does. */
  private static List<String> statements(String script) {
    var statements = new ArrayList<String>();
    var pending = new StringBuilder();
    String delimiter = ";";
    for (String line : script.lines().filter(text -> !text.startsWith("--")).toList()) {
      if (line.startsWith("DELIMITER ")) {
        delimiter = line.substring("DELIMITER ".length());
      } else if (line.endsWith(delimiter)) {
        statements.add(pending + line.substring(0, line.length() - delimiter.length()));
        pending.setLength(0);
      } else {
        pending.append(line).append('\n');
      }
    }
    return statements;
  }

  /** Another holder adds 10. */
  void deposit(FencingTokens tokens) throws SQLException {
    try (Connection connection = connect()) {
      new JdbcGuard().fenced(connection, tokens, fenced -> add(fenced, 10));
    }
  }

  /** Returns when this many transactions of MySQL wait for a lock. */
  void awaitLockWaiters(int waiters) throws SQLException, InterruptedException {
    String count =
        "SELECT COUNT(*) FROM information_schema.innodb_trx JOIN information_schema.processlist"
            + " ON id = trx_mysql_thread_id WHERE trx_state = 'LOCK WAIT' AND db = DATABASE()";
    do {
      Thread.sleep(200); // The server refreshes this table only after 100 ms without a read.
    } while (number(count) < waiters);
  }

  long balance() throws SQLException {
    return number("SELECT balance FROM accounts WHERE id = 1");
  }

  long entries() throws SQLException {
    return number("SELECT COUNT(*) FROM entries");
  }

  /** Returns the highest mark, or 0. */
  long mark() throws SQLException {
    return number(
        "SELECT MAX(token) FROM " + (dialect.equals("h2") ? "\"fencing_marks\"" : "fencing_marks"));
  }

  long number(String query) throws SQLException {
    try (Connection connection = connect();
        var row = connection.createStatement().executeQuery(query)) {
      row.next();
      return row.getLong(1);
    }
  }
}

package fencepost.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.Lease;
import fencepost.client.LeaseGroup;
import fencepost.client.MemoryCluster;
import java.io.IOException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.List;
import java.util.Optional;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.sqlite.SQLiteDataSource;

/** The table of marks in SQLite. The directory stacks has the tests that need servers. */
@Timeout(120)
class JdbcGuardTest {
  private final JdbcGuard guard = new JdbcGuard();
  private final SQLiteDataSource source = new SQLiteDataSource();
  private Connection connection;

  @BeforeEach
  void open(@TempDir Path directory) throws SQLException {
    source.setUrl("jdbc:sqlite:" + directory.resolve("test.db") + "?synchronous=OFF");
    connection = source.getConnection();
    execute(connection, new MarksTable().createSql("sqlite"));
    execute(connection, "CREATE TABLE entries (id INTEGER)");
  }

  @AfterEach
  void close() throws SQLException {
    connection.close();
  }

  private static Sequencer token(long token, String issuer) {
    return new Sequencer(token, "r", Optional.ofNullable(issuer));
  }

  private static void execute(Connection connection, String sql) throws SQLException {
    try (var statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }

  private static void write(Connection connection) throws SQLException {
    execute(connection, "INSERT INTO entries VALUES (1)");
  }

  private long count(String table) throws SQLException {
    try (Connection other = source.getConnection();
        var row = other.createStatement().executeQuery("SELECT COUNT(*) FROM " + table)) {
      return row.getLong(1);
    }
  }

  private static void assertInvalid(String field, Executable call) {
    assertEquals(field, assertThrows(InvalidArgumentException.class, call).field());
  }

  @Test
  void createsTheDocumentedTables() throws IOException {
    String docs = Files.readString(Path.of("../../../docs/reference/sql.md"));
    for (String dialect : List.of("postgres", "mysql", "mariadb", "sqlite")) {
      assertTrue(docs.contains(new MarksTable().createSql(dialect)), dialect);
    }
    assertInvalid("dialect", () -> new MarksTable().createSql("oracle"));
    assertInvalid("table", () -> new MarksTable("a\"b"));
  }

  @Test
  void knowsTheCodesOfMySqlForAMissingSchemaOrTable() {
    assertTrue(MarksDialect.MYSQL.isMissingTable(new SQLException("no schema", "42000", 1049)));
    assertTrue(MarksDialect.MYSQL.isMissingTable(new SQLException("no table", "42S02", 1146)));
    assertFalse(MarksDialect.MYSQL.isMissingTable(new SQLException("denied", "42000", 1142)));
  }

  @Test
  void onlyAnOldSnapshotIsTemporary() {
    assertTrue(new OldSnapshotException(RefusedResource.UNKNOWN, null).isTemporary());
    assertFalse(new StaleTokenException(1, 2).isTemporary());
    assertFalse(new ForeignTokenException("test", "prod").isTemporary());
    assertFalse(new MissingTableException("marks", "a statement", null).isTemporary());
    assertFalse(new RowNotFoundException("accounts").isTemporary());
    assertFalse(new TransactionMisuseException("no transaction").isTemporary());
  }

  @Test
  void takesLeasesAndGroups() throws Exception {
    try (var cluster = MemoryCluster.isolated()) {
      Lease late = cluster.client().hold("b");
      late.close();
      LeaseGroup group = cluster.client().holdAll(List.of("b", "a"));
      assertEquals("result", guard.fencedCall(source, group, c -> "result"));
      var both = FencingTokens.of(token(1, "prod"), late);
      assertThrows(StaleTokenException.class, () -> guard.fenced(source, both, c -> write(c)));
    }
    assertEquals(2, count("fencing_marks"));
    assertEquals(0, count("entries"));
    assertInvalid("tokens", () -> guard.fenced(source, FencingTokens.of(), c -> {}));
    assertInvalid("tokens", () -> guard.fenced(source, null, c -> {}));
  }

  @Test
  void configuredIssuerRefusesOthersAndNamesUnnamedTokens() throws SQLException {
    var prod = new JdbcGuard(new MarksTable().withIssuer("prod"));
    assertInvalid("issuer", () -> guard.fenced(source, token(5, null), c -> {}));
    assertThrows(ForeignTokenException.class, () -> prod.fenced(source, token(5, "test"), c -> {}));
    prod.fenced(source, token(5, null), c -> {});
    assertThrows(StaleTokenException.class, () -> guard.fenced(source, token(4, "prod"), c -> {}));
  }

  @Test
  void errorForTheMarkOfATestSaysHowToRecover() throws Exception {
    try (var cluster = MemoryCluster.isolated()) {
      guard.fenced(source, cluster.client().hold("r"), c -> {});
    }
    Executable real = () -> guard.fenced(source, token(5, "prod"), c -> {});
    String message = assertThrows(ForeignTokenException.class, real).getMessage();
    assertTrue(message.contains("\"memory\"; if a test has left this mark"), message);
    assertTrue(new ForeignTokenException("memory", "prod").getMessage().endsWith("\"prod\""));
  }

  @Test
  void nestedBlocksJoinThroughEachHandle() throws SQLException {
    Sequencer token = token(5, "prod");
    guard.fenced(
        source,
        token,
        outer -> {
          guard.fenced(source, token, JdbcGuardTest::write);
          guard.fenced(outer, token, JdbcGuardTest::write);
          outer.close();
          assertEquals(0, count("entries"));
        });
    guard.fenced(connection, token, c -> guard.fenced(connection, token, JdbcGuardTest::write));
    assertEquals(3, count("entries"));
    assertTrue(connection.getAutoCommit());
  }

  @Test
  void onlyTheBlockEndsItsTransaction() throws SQLException {
    List<JdbcGuard.Block<SQLException>> endings =
        List.of(Connection::commit, Connection::rollback, c -> c.setAutoCommit(true));
    for (var ending : endings) {
      JdbcGuard.Block<SQLException> swallowing =
          c -> {
            write(c);
            assertThrows(TransactionMisuseException.class, () -> ending.run(c));
            write(c);
          };
      assertThrows(
          TransactionMisuseException.class,
          () -> guard.fenced(connection, token(5, "prod"), swallowing));
    }
    Connection escaped = guard.fencedCall(connection, token(5, "prod"), c -> c);
    assertThrows(TransactionMisuseException.class, () -> write(escaped));
    assertEquals(0, count("entries"));
  }

  @Test
  void rollbackToASavepointDoesNotHideARefusal() throws SQLException {
    JdbcGuard.Block<SQLException> nested =
        c -> {
          Savepoint savepoint = c.setSavepoint();
          assertThrows(StaleTokenException.class, () -> guard.raiseMark(c, token(4, "prod")));
          c.rollback(savepoint);
          write(c);
        };
    assertThrows(StaleTokenException.class, () -> guard.fenced(source, token(5, "prod"), nested));
    assertEquals(0, count("entries"));
  }

  @Test
  void failingRollbackDoesNotHideTheBlocksError() throws SQLException {
    JdbcGuard.Block<IOException> failing =
        c -> {
          write(c);
          connection.close();
          throw new IOException();
        };
    var error =
        assertThrows(IOException.class, () -> guard.fenced(connection, token(5, "prod"), failing));
    assertInstanceOf(SQLException.class, error.getSuppressed()[0]);
    assertEquals(0, count("entries"));
  }

  /** Returns a connection that answers one method itself. */
  private Connection replacing(String name, InvocationHandler answer) {
    InvocationHandler handler =
        (proxy, method, arguments) ->
            method.getName().equals(name)
                ? answer.invoke(proxy, method, arguments)
                : method.invoke(connection, arguments);
    return proxy(Connection.class, handler);
  }

  private static <T> T proxy(Class<T> type, InvocationHandler handler) {
    var loader = JdbcGuardTest.class.getClassLoader();
    return type.cast(Proxy.newProxyInstance(loader, new Class<?>[] {type}, handler));
  }

  @Test
  void namesAnUnsupportedDatabase() {
    var metadata = proxy(DatabaseMetaData.class, (proxy, method, arguments) -> "Oracle");
    Connection other = replacing("getMetaData", (proxy, method, arguments) -> metadata);
    var error =
        assertThrows(
            TransactionMisuseException.class, () -> guard.fenced(other, token(5, "prod"), c -> {}));
    assertTrue(error.getMessage().endsWith("not Oracle"), error.getMessage());
  }

  @Test
  void connectionThatBreaksAfterTheCommitIsNoError() throws SQLException {
    Connection unclosable =
        replacing(
            "close",
            (proxy, method, arguments) -> {
              throw new SQLException("broken");
            });
    var pool = proxy(DataSource.class, (proxy, method, arguments) -> unclosable);
    guard.fenced(pool, token(5, "prod"), JdbcGuardTest::write);
    Connection breaking =
        replacing(
            "setAutoCommit",
            (proxy, method, arguments) -> {
              if ((Boolean) arguments[0]) {
                throw new SQLException("broken");
              }
              return method.invoke(connection, arguments);
            });
    guard.fenced(breaking, token(5, "prod"), JdbcGuardTest::write);
    assertEquals(2, count("entries"));
  }
}

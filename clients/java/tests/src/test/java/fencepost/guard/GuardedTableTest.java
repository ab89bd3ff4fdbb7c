package fencepost.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

class GuardedTableTest {
  private static final GuardedTable TABLE = new GuardedTable("public.order");
  private static final GuardedTable UNMAPPED = TABLE.withUnmappedColumn();
  private static final Map<String, ?> KEY = Map.of("shop", "a", "id", 1);
  private Connection connection;

  @BeforeEach
  void createTable() throws SQLException {
    connection = DriverManager.getConnection("jdbc:h2:mem:");
    connection
        .createStatement()
        .execute(
            "CREATE TABLE \"ORDER\" (shop VARCHAR, id INT, \"Note\" VARCHAR, fencing_token"
                + " BIGINT)");
    connection
        .createStatement()
        .execute("INSERT INTO \"ORDER\" VALUES ('a', 1, 'old', NULL), ('a', 2, 'other', 0)");
  }

  @AfterEach
  void close() throws SQLException {
    connection.close();
  }

  private String notes() throws SQLException {
    ResultSet row =
        connection
            .createStatement()
            .executeQuery(
                "SELECT LISTAGG(\"Note\", '|') WITHIN GROUP (ORDER BY id) FROM \"ORDER\"");
    row.next();
    return row.getString(1);
  }

  @Test
  void admitsNullMarkAndEqualTokenAndBindsValues() throws SQLException {
    TABLE.update(connection, 7, KEY, Collections.singletonMap("Note", null));
    assertEquals("other", notes());
    TABLE.update(connection, 7, KEY, Map.of("Note", "it's ?; --"));
    assertEquals("it's ?; --|other", notes());
    TABLE.update(connection, 7, KEY, Map.of("Note", Optional.empty()));
    assertEquals("other", notes());
  }

  @Test
  void tellsStaleFromNotFound() throws SQLException {
    TABLE.update(connection, Long.MAX_VALUE, KEY, Map.of());
    var stale =
        assertThrows(
            StaleTokenException.class,
            () -> TABLE.update(connection, Long.MAX_VALUE - 1, KEY, Map.of("Note", "late")));
    assertEquals(Long.MAX_VALUE - 1, stale.presented());
    assertEquals(Long.MAX_VALUE, stale.required());
    assertEquals("old|other", notes());
    assertThrows(
        RowNotFoundException.class, () -> TABLE.update(connection, 1, Map.of("id", 3), Map.of()));
  }

  @Test
  void ambiguousKeyWritesNothing() throws SQLException {
    TABLE.update(connection, 9, KEY, Map.of());
    assertFails(
        "not unique: 2 rows",
        () -> TABLE.update(connection, 1, Map.of("shop", "a"), Map.of("Note", "new")));
    assertEquals("old|other", notes());
  }

  @Test
  void writerReadsNothingBeforeItsUpdateAboveReadCommitted() throws SQLException {
    connection.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
    connection.createStatement().execute("SET QUERY_STATISTICS TRUE");
    TABLE.update(connection, 9, KEY, Map.of());
    ResultSet run =
        connection
            .createStatement()
            .executeQuery("SELECT sql_statement FROM information_schema.query_statistics");
    var statements = new ArrayList<String>();
    while (run.next()) {
      statements.add(run.getString(1));
    }
    assertTrue(statements.removeIf(sql -> sql.startsWith("SELECT COUNT(*)")), statements::toString);
    assertTrue(statements.stream().noneMatch(sql -> sql.matches("(?s).*SELECT.*ORDER.*")));
    assertFails(
        "not unique: 2 rows of public.order have it, and some were updated",
        () -> TABLE.update(connection, 1, Map.of("shop", "a"), Map.of()));
  }

  @Test
  void columnThatCannotStoreTheTokenIsNamed() throws SQLException {
    for (String type : List.of("REAL", "DOUBLE PRECISION", "VARCHAR(20)")) {
      connection.createStatement().execute("ALTER TABLE \"ORDER\" ALTER fencing_token " + type);
      assertFails(
          "token column fencing_token",
          () -> TABLE.update(connection, 1L << 53, KEY, Map.of("Note", "new")));
    }
    assertEquals("old|other", notes());
  }

  @Test
  void leavesTheTransactionOpen() throws SQLException {
    connection.setAutoCommit(false);
    TABLE.update(connection, 1, KEY, Map.of("Note", "new"));
    connection.rollback();
    assertEquals("old|other", notes());
  }

  @Test
  void unknownRowCountIsNoProof() {
    Connection batching = reporting(Statement.SUCCESS_NO_INFO, "MySQL", new ArrayList<>());
    assertFails("row count", () -> UNMAPPED.update(batching, 7, KEY, Map.of()));
  }

  private static void assertFails(String cause, Executable call) {
    String message = assertThrows(SQLException.class, call).getMessage();
    assertTrue(message.contains(cause), message);
  }

  @Test
  void badArgumentsNameTheirField() {
    Map.<String, Executable>of(
            "table", () -> new GuardedTable("a\"b"),
            "tokenColumn", () -> new GuardedTable("a", "x".repeat(64)),
            "token", () -> TABLE.update(connection, 0, KEY, Map.of()),
            "key", () -> TABLE.update(connection, 1, Map.of(), Map.of()),
            "values", () -> TABLE.update(connection, 1, KEY, Map.of("Fencing_Token", 0)))
        .forEach((field, call) ->
            assertEquals(field, assertThrows(InvalidArgumentException.class, call).field()));
  }

  @Test
  void nullArgumentsNameTheirField() {
    Map.<String, Executable>of(
            "connection", () -> TABLE.update(null, 1, KEY, Map.of()),
            "key", () -> TABLE.update(connection, 1, null, Map.of()),
            "values", () -> TABLE.update(connection, 1, KEY, null),
            "issuer", () -> new Sequencer(1, "r", null),
            "resourceOf", () -> new FencingFilter(null),
            "request", () -> FencingFilter.sequencer(null),
            "response", () -> FencingFilter.refuse(null, new StaleTokenException(1, 2)),
            "stale", () -> FencingFilter.refuse(null, null))
        .forEach((field, call) ->
            assertEquals(field, assertThrows(InvalidArgumentException.class, call).field()));
  }

  @Test
  void unchangedRowIsSuccessOnlyInMySql() throws SQLException {
    var statements = new ArrayList<Object>();
    UNMAPPED.update(reporting(0, "MySQL", statements), 7, Map.of("id", 1), Map.of());
    assertTrue(
        statements.get(1).toString().endsWith("FROM `public`.`order` WHERE `id` = ? FOR UPDATE"));
    assertThrows(
        SQLException.class,
        () -> UNMAPPED.update(reporting(0, "MySQL", statements), 8, KEY, Map.of()));
    assertThrows(
        SQLException.class,
        () ->
            TABLE
                .withUnmappedColumn()
                .update(reporting(0, "PostgreSQL", statements), 7, KEY, Map.of()));
  }

  /** A database in which updates report this count, and the mark is 7. */
  private Connection reporting(int count, String product, List<Object> statements) {
    Class<?>[] types = {Connection.class, DatabaseMetaData.class};
    Object row =
        Proxy.newProxyInstance(
            getClass().getClassLoader(),
            new Class<?>[] {ResultSet.class},
            (self, method, arguments) ->
                switch (method.getName()) {
                  case "getLong" -> arguments[0].equals(1) ? 1L : Long.MAX_VALUE;
                  case "getString" -> "7";
                  default -> true;
                });
    return (Connection)
        Proxy.newProxyInstance(
            getClass().getClassLoader(),
            types,
            (self, method, arguments) ->
                switch (method.getName()) {
                  case "getDatabaseProductName" -> product;
                  case "getIdentifierQuoteString" -> "`";
                  case "storesUpperCaseIdentifiers" -> false;
                  case "prepareStatement" -> {
                    statements.add(arguments[0]);
                    yield answering(
                        PreparedStatement.class,
                        Map.of("executeUpdate", count, "executeQuery", row));
                  }
                  default -> self;
                });
  }

  private Object answering(Class<?> type, Map<String, ?> results) {
    return Proxy.newProxyInstance(
        getClass().getClassLoader(),
        new Class<?>[] {type},
        (self, method, arguments) -> results.get(method.getName()));
  }
}

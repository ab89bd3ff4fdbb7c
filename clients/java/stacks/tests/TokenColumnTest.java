package fencepost.stacks.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.guard.GuardedTable;
import fencepost.guard.StaleTokenException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** GuardedTable requires the triggers of {@code guard sql --table}. */
@Timeout(120)
class TokenColumnTest {
  private static final String COLUMNS =
      " (id BIGINT NOT NULL PRIMARY KEY, balance BIGINT, fencing_token BIGINT NOT NULL)";

  private Database database;
  private Connection connection;

  private void open(String driver) throws Exception {
    database = Database.withoutMarks(driver);
    connection = database.connect();
  }

  @AfterEach
  void close() throws SQLException {
    connection.close();
  }

  private static void createRow(Database target) throws SQLException {
    target.execute("CREATE TABLE items" + COLUMNS);
    target.execute("INSERT INTO items VALUES (1, 0, 0)");
  }

  private void write(GuardedTable table, long token) throws SQLException {
    table.update(connection, token, Map.of("id", 1), Map.of("balance", token));
  }

  private void assertMissingTriggers(String name) {
    String message =
        assertThrows(SQLException.class, () -> write(new GuardedTable(name), 99)).getMessage();
    String dialect = database.dialect().replace("mariadb", "mysql");
    String command = "fencepost guard sql --dialect " + dialect + " --table " + name;
    command += " --token-column fencing_token --key id";
    assertTrue(message.contains(command) && message.contains("withUnmappedColumn()"), message);
  }

  private void assertGuarded(String... names) throws SQLException {
    for (String name : names) {
      write(new GuardedTable(name), 6);
      assertThrows(StaleTokenException.class, () -> write(new GuardedTable(name), 5));
    }
  }

  @ParameterizedTest
  @CsvSource({
    "postgresql, items",
    "postgresql, public.items",
    "sqlite, ITEMS",
    "sqlite, main.items"
  })
  void needsTriggersOrADeclaration(String driver, String name) throws Exception {
    open(driver);
    createRow(database);
    database.execute("CREATE TABLE others" + COLUMNS);
    database.addTriggers("others");
    assertMissingTriggers(name);
    assertEquals(0, database.number("SELECT balance + fencing_token FROM items"));
    write(new GuardedTable(name).withUnmappedColumn(), 2);
    database.addTriggers("items");
    assertGuarded(name);
  }

  @ParameterizedTest
  @ValueSource(strings = {"mariadb", "mysql"})
  void needsTriggersInEachDatabaseOfMySql(String driver) throws Exception {
    open(driver);
    createRow(database);
    String qualified = connection.getCatalog() + ".items";
    assertMissingTriggers("items");
    assertMissingTriggers(qualified);
    assertEquals(0, database.number("SELECT balance + fencing_token FROM items"));
    write(new GuardedTable("items").withUnmappedColumn(), 2);
    database.addTriggers("items");
    database.execute("CREATE VIEW shown AS SELECT * FROM items");
    assertGuarded("items", qualified, "shown");
    database.execute("RENAME TABLE items TO renamed");
    Database.execute(connection, "LOCK TABLES renamed WRITE");
    assertGuarded("renamed");

    var shared = new GuardedTable("renamed");
    write(shared, 7);
    Database.execute(connection, "UNLOCK TABLES");
    connection.close();
    open(driver);
    createRow(database);
    database.execute("RENAME TABLE items TO renamed");
    assertThrows(SQLException.class, () -> write(shared, 7));
    Database.execute(connection, "CREATE TEMPORARY TABLE scratch AS SELECT * FROM renamed");
    assertGuarded("scratch");
  }

  @Test
  void findsTriggersBehindViewsAndInPartitions() throws Exception {
    open("postgresql");
    database.execute("CREATE TABLE parts" + COLUMNS + " PARTITION BY RANGE (id)");
    database.execute("CREATE TABLE \"First\" PARTITION OF parts DEFAULT");
    database.execute("INSERT INTO parts VALUES (1, 0, 0)");
    database.execute("CREATE VIEW near AS TABLE parts; CREATE VIEW far AS TABLE near");
    assertMissingTriggers("far");
    database.addTriggers("parts");
    assertGuarded("parts", "First", "far");
    database.execute("ALTER TABLE parts DISABLE TRIGGER USER");
    assertMissingTriggers("parts");
    assertEquals(6, database.number("SELECT balance FROM parts"));
  }

  @Test
  void findsTriggersInAnAttachedDatabase() throws Exception {
    open("sqlite");
    Database attached = Database.withoutMarks("sqlite");
    createRow(attached);
    String file = attached.url().replaceAll("^jdbc:sqlite:|\\?.*", "");
    Database.execute(connection, "ATTACH '" + file + "' AS other");
    assertMissingTriggers("items");
    assertMissingTriggers("other.items");
    attached.addTriggers("items");
    assertGuarded("items", "other.items");
  }
}

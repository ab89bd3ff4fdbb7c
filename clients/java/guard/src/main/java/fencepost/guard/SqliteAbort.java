package fencepost.guard;

import static fencepost.guard.Transactions.execute;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;

/**
 * Replaces a refused transaction of SQLite, which has no read-only ones. Temporary triggers refuse
 * later writes, and a broken foreign key fails the commit. Both touch only the temporary database,
 * so the replacement blocks no other writer.
 */
final class SqliteAbort {
  private static final String TRIGGER =
      "CREATE TEMP TRIGGER %s BEFORE %s ON %s.%s WHEN %s BEGIN SELECT RAISE(ABORT,"
          + " 'fencepost: a refusal or an error has ended this transaction; roll it back'); END";

  private record Table(String schema, String name, String type) {}

  private SqliteAbort() {}

  /** Returns false only if the transaction has certainly changed no page of any database. */
  static boolean hasWritten(Connection connection) {
    try {
      for (List<String> database : rows(connection, "PRAGMA database_list")) {
        if (!isUnchanged(connection, database.get(1), !database.get(2).isEmpty())) {
          return true;
        }
      }
      return false;
    } catch (SQLException e) {
      return true;
    }
  }

  /**
   * SQLite ignores a request for another journal mode once the transaction has changed a page.
   * Nothing else in SQL shows this, because the count of changes is that of the connection.
   */
  private static boolean isUnchanged(Connection connection, String schema, boolean isFile)
      throws SQLException {
    String pragma = "PRAGMA " + quoted(schema) + ".journal_mode";
    String mode = value(connection, pragma);
    if (!isFile) {
      try {
        return !value(connection, pragma + (mode.equals("off") ? " = memory" : " = off"))
            .equals(mode);
      } finally {
        value(connection, pragma + " = " + mode);
      }
    }
    // Inside a transaction, a change to or from WAL is an error, so the mode stays as it is.
    try {
      String other = mode.equals("wal") ? " = delete" : " = wal";
      if (!value(connection, pragma + other).equals(mode)) {
        value(connection, pragma + " = " + mode); // An error had ended the transaction.
      }
      return false;
    } catch (SQLException e) {
      return String.valueOf(e.getMessage()).contains("wal mode from within a transaction");
    }
  }

  /** Rolls back, and begins the replacement. */
  static void replace(Connection connection, boolean losesWrites) throws SQLException {
    try {
      boolean defersKeys = value(connection, "PRAGMA defer_foreign_keys").equals("1");
      // The driver's rollback would begin a transaction, in which reading the schema keeps a lock.
      execute(connection, "ROLLBACK");
      List<Table> tables = listTables(connection);
      // A commit would keep the triggers, so they depend on a flag that ends with the transaction.
      // That is not enough if the program sets this flag too, or has tables that allow no triggers.
      boolean mayCommit =
          !losesWrites
              && !defersKeys
              && !tables.isEmpty()
              && tables.stream().noneMatch(table -> table.type().equals("virtual"));
      if (mayCommit) {
        execute(connection, "BEGIN");
        execute(connection, "PRAGMA defer_foreign_keys = ON");
        // The first write of a later transaction disables the triggers for good.
        String condition =
            "total_changes() = %s AND (SELECT defer_foreign_keys FROM pragma_defer_foreign_keys)"
                .formatted(value(connection, "SELECT total_changes()"));
        refuseWrites(connection, tables, condition);
      } else {
        beginWithBrokenKey(connection);
        refuseWrites(connection, tables, "true");
      }
    } catch (SQLException e) {
      // Nothing would stop later writes, or the commit.
      Transactions.cleanUp(e, connection::close);
      throw e;
    }
  }

  /** Returns none if another writer has locked the database. */
  private static List<Table> listTables(Connection connection) {
    try {
      return rows(connection, "PRAGMA table_list").stream()
          .map(row -> new Table(row.get(0), row.get(1), row.get(2)))
          .toList();
    } catch (SQLException e) {
      return List.of();
    }
  }

  /**
   * Foreign keys are off by default, and cannot be switched inside a transaction. But a statement
   * checks them if they were on when it was prepared, and the commit counts its violation.
   */
  private static void beginWithBrokenKey(Connection connection) throws SQLException {
    execute(
        connection,
        "CREATE TEMP TABLE IF NOT EXISTS fencepost_refusal (id PRIMARY KEY,"
            + " parent REFERENCES fencepost_refusal DEFERRABLE INITIALLY DEFERRED)");
    String setting = value(connection, "PRAGMA foreign_keys");
    String restore = "PRAGMA foreign_keys = " + setting;
    execute(connection, "PRAGMA foreign_keys = ON");
    try (PreparedStatement insert =
        connection.prepareStatement("INSERT INTO temp.fencepost_refusal VALUES (1, 2)")) {
      // The pragma takes effect when it is prepared. Running it would recompile the INSERT.
      connection.prepareStatement(restore).close();
      if (!value(connection, "PRAGMA foreign_keys").equals(setting)) {
        execute(connection, restore);
      }
      execute(connection, "BEGIN");
      insert.executeUpdate();
    }
  }

  private static void refuseWrites(Connection connection, List<Table> tables, String condition)
      throws SQLException {
    for (Table table : tables) {
      if (!table.type().equals("table") || table.name().startsWith("sqlite_")) {
        continue;
      }
      for (String event : List.of("INSERT", "UPDATE", "DELETE")) {
        String name = quoted("fencepost: %s.%s: %s".formatted(table.schema(), table.name(), event));
        execute(connection, "DROP TRIGGER IF EXISTS temp." + name);
        execute(
            connection,
            TRIGGER.formatted(
                name, event, quoted(table.schema()), quoted(table.name()), condition));
      }
    }
  }

  private static String value(Connection connection, String sql) throws SQLException {
    return rows(connection, sql).getFirst().getFirst();
  }

  private static List<List<String>> rows(Connection connection, String sql) throws SQLException {
    var rows = new ArrayList<List<String>>();
    try (Statement statement = connection.createStatement()) {
      ResultSet row = statement.executeQuery(sql);
      while (row.next()) {
        var cells = new ArrayList<String>();
        for (int column = 1; column <= row.getMetaData().getColumnCount(); column++) {
          cells.add(row.getString(column));
        }
        rows.add(cells);
      }
    }
    return rows;
  }

  private static String quoted(String name) {
    return '"' + name.replace("\"", "\"\"") + '"';
  }
}

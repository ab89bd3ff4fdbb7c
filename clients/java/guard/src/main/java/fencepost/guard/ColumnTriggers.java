package fencepost.guard;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Collection;

/**
 * Checks that a table has the triggers of {@code fencepost guard sql --table}. Without them, an ORM
 * that saves a loaded row writes its old mark back, and a stale token passes again.
 *
 * <p>See "Require the triggers" in docs/reference/sql.md.
 */
record ColumnTriggers(Dialect dialect, String table, String column) {
  private static final String POSTGRESQL_TRIGGER =
      """
      EXISTS (SELECT 1 FROM pg_catalog.pg_trigger WHERE tgrelid %s
      AND tgname = 'zz_fencepost_2_update' AND tgenabled IN ('O', 'A'))
      """;

  /** The relation and, if it is a view, all those behind it. */
  private static final String POSTGRESQL_RELATIONS =
      """
      IN (WITH RECURSIVE behind (id) AS (SELECT CAST(%s AS oid) UNION SELECT refobjid FROM behind
      JOIN pg_catalog.pg_rewrite AS rule ON ev_class = id AND ev_type = '1'
      JOIN pg_catalog.pg_depend ON objid = rule.oid AND classid = rule.tableoid
      AND refclassid = CAST('pg_catalog.pg_class' AS regclass)) SELECT id FROM behind)
      """;

  private static final String SQLITE_TRIGGER =
      """
      EXISTS (SELECT 1 FROM `%s`.sqlite_master WHERE type = 'trigger'
      AND tbl_name = '%s' COLLATE NOCASE AND name GLOB 'fencepost_*_update')
      """;

  /** Searches as SQLite does, and so locks no database after the one that has the table. */
  private static final String SQLITE_SCHEMA =
      """
      SELECT s FROM (SELECT 'temp' AS s UNION ALL SELECT name FROM pragma_database_list)
      CROSS JOIN pragma_table_info('%s', s) LIMIT 1
      """;

  /**
   * Finds a table that certainly lacks the triggers. MariaDB shows them to any writer, and MySQL
   * only to an account with the privilege TRIGGER. The arguments are the schema and the table.
   */
  private static final String MYSQL_MISSING =
      """
      SELECT COUNT(*) FROM information_schema.tables
      WHERE table_schema = %1$s AND table_name = %2$s AND table_type <> 'VIEW'
      AND NOT EXISTS (SELECT 1 FROM information_schema.triggers
        WHERE event_object_schema = %1$s AND event_object_table = %2$s
        AND LEFT(trigger_name, 10) = 'fencepost_' AND RIGHT(trigger_name, 7) = '_update')
      AND (LOCATE('MariaDB', VERSION()) OR CONCAT('TRIGGER ', CURRENT_USER()) IN (
        SELECT %3$s FROM information_schema.user_privileges
        UNION ALL SELECT %3$s FROM information_schema.schema_privileges WHERE table_schema = %1$s
        UNION ALL SELECT %3$s FROM information_schema.table_privileges
        WHERE table_schema = %1$s AND table_name = %2$s))
      """;

  private static final String MYSQL_GRANT =
      "CONCAT(privilege_type, ' ', REPLACE(grantee, '''', ''))";

  private static final int MYSQL_ACCESS_DENIED = 1227;

  /**
   * Returns the condition for the UPDATE. It is false for a view in PostgreSQL, and in SQLite for
   * an attached table whose name has no schema. {@link #check} also finds the triggers of those.
   */
  String condition() {
    return dialect.isSqlite() ? inSqlite("main") : POSTGRESQL_TRIGGER.formatted("= " + relation());
  }

  /**
   * Throws unless the table, or one behind the view, has the triggers. In MySQL, lock the row
   * first: the query may take the snapshot of the caller's transaction.
   */
  void check(Connection connection, Collection<String> key) throws SQLException {
    if (dialect.isMySql() ? lacksInMySql(connection) : !exist(connection)) {
      throw new SQLException(
          ("%1$s has no enabled triggers that keep an ORM from writing an old token back: apply the"
                  + " output of `fencepost guard sql --dialect %2$s --table %1$s --token-column"
                  + " %3$s --key %4$s` (add `--unnamed-token allow` if an ORM also saves these"
                  + " rows, and `--deletes keep-mark` if you delete any), or call"
                  + " withUnmappedColumn() if no ORM maps that column")
              .formatted(
                  table,
                  dialect.isMySql() ? "mysql" : dialect.isSqlite() ? "sqlite" : "postgres",
                  column,
                  String.join(",", key)));
    }
  }

  private boolean exist(Connection connection) throws SQLException {
    String found;
    if (!dialect.isSqlite()) {
      found = POSTGRESQL_TRIGGER.formatted(POSTGRESQL_RELATIONS.formatted(relation()));
    } else if (table.contains(".")) {
      found = condition();
    } else {
      found = inSqlite(read(connection, SQLITE_SCHEMA.formatted(table)));
    }
    return read(connection, "SELECT CAST(" + found + " AS INTEGER)").equals("1");
  }

  private boolean lacksInMySql(Connection connection) throws SQLException {
    int dot = table.indexOf('.');
    String name = table.substring(dot + 1);
    String trigger = table.substring(0, dot + 1) + "fencepost_" + name + "_update";
    // Unlike the catalog, this takes no snapshot.
    try {
      Transactions.execute(connection, "SHOW CREATE TRIGGER " + dialect.quoted(trigger));
      return false;
    } catch (SQLException e) {
      if (e.getErrorCode() == MYSQL_ACCESS_DENIED) {
        return false;
      }
    }
    // The name is another one after RENAME TABLE, or if it would be too long.
    String schema = dot < 0 ? "DATABASE()" : "'" + table.substring(0, dot) + "'";
    return !read(connection, MYSQL_MISSING.formatted(schema, "'" + name + "'", MYSQL_GRANT))
        .equals("0");
  }

  private String relation() {
    return "CAST('" + dialect.quoted(table) + "' AS regclass)";
  }

  /** Looks in the given schema, unless the table's name has one. */
  private String inSqlite(String defaultSchema) {
    int dot = table.indexOf('.');
    String schema = dot < 0 ? defaultSchema : table.substring(0, dot);
    return SQLITE_TRIGGER.formatted(schema.replace("`", "``"), table.substring(dot + 1));
  }

  private static String read(Connection connection, String sql) throws SQLException {
    try (PreparedStatement select = connection.prepareStatement(sql);
        ResultSet row = select.executeQuery()) {
      row.next();
      return row.getString(1);
    }
  }
}

package fencepost.guard;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;

/**
 * Whether the program has written in a transaction before one call raises marks in it. If the
 * guard's rollback undoes such writes, the program's commit must fail.
 */
final class EarlierWrites {
  /** For a transaction in which a block or Spring stops the commit after any refusal. */
  static final EarlierWrites IRRELEVANT = new EarlierWrites(null);

  /**
   * A write keeps a lock on its table. The argument is the table of marks. Without the CASE,
   * pg_get_indexdef would also get other sessions' indexes, and wait for their DDL.
   */
  private static final String POSTGRES_WROTE =
      "EXISTS (SELECT FROM pg_catalog.pg_locks WHERE CASE WHEN pid = pg_backend_pid()"
          + " AND relation <> %s AND mode NOT IN ('AccessShareLock', 'RowShareLock', 'SIReadLock')"
          + " THEN pg_get_indexdef(relation) IS NULL END)";

  /** The cursor stands for the writes that an earlier refusal has undone. */
  private static final String POSTGRES_QUERY =
      "SELECT EXISTS (SELECT FROM pg_cursors WHERE name = 'fencepost_refused') OR "
          + POSTGRES_WROTE.formatted("COALESCE(CAST(to_regclass(?) AS oid), 0)");

  private final String table;

  /** Null as long as it is unknown. */
  private Boolean exist;

  EarlierWrites(String table) {
    this.table = table;
  }

  /** Asks what needs no round trip. Call it before the marks count as writes. */
  void lookBeforeRaise(Connection connection, MarksDialect dialect) {
    if (this == IRRELEVANT) {
      return;
    }
    if (dialect == MarksDialect.SQLITE) {
      exist = SqliteAbort.hasWritten(connection);
    } else if (dialect == MarksDialect.POSTGRES
        && Transactions.postgresState(connection).equals("IDLE")) {
      exist = false;
    }
  }

  /**
   * Returns what PostgreSQL's refusal must add to its message, because no query can follow it. That
   * costs planning time, so it is empty if the answer is known or not needed.
   */
  String postgresArgument() {
    return this == IRRELEVANT || exist != null
        ? ""
        : ", " + POSTGRES_WROTE.formatted("mark.tableoid");
  }

  void reported(boolean wrote) {
    exist = wrote;
  }

  void forget() {
    exist = null;
  }

  /** Returns true also if the database cannot tell. The first call must precede the rollback. */
  boolean mayExist(Connection connection) throws SQLException {
    if (exist == null) {
      MarksDialect dialect = MarksDialect.of(connection);
      lookBeforeRaise(connection, dialect);
      if (exist == null) {
        exist = dialect != MarksDialect.POSTGRES || askPostgres(connection);
      }
    }
    return exist;
  }

  private boolean askPostgres(Connection connection) {
    try (PreparedStatement select = connection.prepareStatement(POSTGRES_QUERY)) {
      select.setString(1, MarksDialect.POSTGRES.quoted(table));
      ResultSet row = select.executeQuery();
      return !row.next() || row.getBoolean(1);
    } catch (SQLException e) {
      return true; // A failed transaction answers no query.
    }
  }
}

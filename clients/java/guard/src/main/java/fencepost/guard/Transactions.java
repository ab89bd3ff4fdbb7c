package fencepost.guard;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Keeps a connection from committing writes that no mark protects. */
final class Transactions {
  /** The method of PostgreSQL's driver that needs no round trip, or null. */
  private static final Method POSTGRES_STATE = findPostgresState();

  /** PostgreSQL runs its query at the commit. Without random(), the cast would fail at once. */
  private static final String FAILING_CURSOR =
      "DECLARE fencepost_refused CURSOR WITH HOLD FOR SELECT CAST('fencepost: a refusal has undone"
          + " the writes of this transaction' || left(CAST(random() AS TEXT), 0) AS BIGINT)";

  private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

  private Transactions() {}

  /**
   * Rolls back, which unlocks the marks, and refuses writes until the owner ends the transaction.
   * If that undoes earlier writes, the owner's commit fails.
   *
   * <p>MySQL and H2 check nothing at a commit, so it succeeds there. H2 also admits later writes.
   */
  static void discard(Connection connection, EarlierWrites writes) throws SQLException {
    if (connection.getAutoCommit()) {
      return;
    }
    boolean needsNoCommitCheck = writes == EarlierWrites.IRRELEVANT;
    MarksDialect dialect;
    boolean losesWrites;
    try {
      dialect = MarksDialect.of(connection);
      losesWrites = !needsNoCommitCheck && writes.mayExist(connection);
    } catch (SQLException | RuntimeException e) {
      cleanUp(e, () -> rollBack(connection));
      throw e;
    }
    if (dialect == MarksDialect.SQLITE && !needsNoCommitCheck) {
      SqliteAbort.replace(connection, losesWrites);
      return;
    }
    rollBack(connection);
    if (dialect.isMySql()) {
      execute(connection, "START TRANSACTION READ ONLY");
    } else if (dialect == MarksDialect.POSTGRES) {
      // No failing statement: the driver's option autosave would undo the failure, and without it,
      // the commit would silently roll back.
      execute(connection, "SET TRANSACTION READ ONLY");
      if (losesWrites) {
        execute(connection, FAILING_CURSOR);
      }
    }
  }

  /** Rolls back. If that fails, it closes the connection, so that nothing can commit later. */
  static void rollBack(Connection connection) throws SQLException {
    try {
      connection.rollback();
    } catch (SQLException e) {
      cleanUp(e, connection::close);
      throw e;
    }
  }

  /**
   * Prepares {@link #checkIntact}. Call it before the mark is raised: with several primaries, a
   * savepoint can make MySQL forget to report that it has rolled the mark back. Never roll back to
   * this savepoint, which would undo the mark.
   */
  static void watch(Connection connection) throws SQLException {
    if (MarksDialect.of(connection).isMySql()) {
      execute(connection, "SAVEPOINT fencepost_block");
    }
  }

  /**
   * Throws if a commit would not save the writes together with their marks. After a swallowed
   * error, PostgreSQL silently turns the commit into a rollback. After a deadlock or a schema
   * change, MySQL continues in a new transaction, without the savepoint.
   */
  static void checkIntact(Connection connection) throws SQLException {
    MarksDialect dialect = MarksDialect.of(connection);
    try {
      if (dialect.isMySql()) {
        execute(connection, "RELEASE SAVEPOINT fencepost_block");
      } else if (dialect == MarksDialect.POSTGRES) {
        checkPostgres(connection);
      }
    } catch (SQLException e) {
      boolean ended = e.getErrorCode() == 1305 || "25P02".equals(e.getSQLState());
      if (ended) {
        throw TransactionMisuseException.endedInsideBlock(e);
      }
      throw e;
    }
  }

  /** Runs a step after an error, which a failure of the step must not hide. */
  static void cleanUp(Throwable error, FencedBlock<?> step) {
    try {
      step.run();
    } catch (Exception e) {
      if (e != error) {
        error.addSuppressed(e);
      }
    }
  }

  /** Runs a step after a transaction. An error would make the caller repeat committed writes. */
  static void afterEnd(FencedBlock<SQLException> step) {
    try {
      step.run();
    } catch (SQLException e) {
      System.getLogger("fencepost.guard")
          .log(System.Logger.Level.WARNING, "a connection has failed after its transaction", e);
    }
  }

  /** Reports a danger that comes from the application's libraries. */
  static void warnOnce(String message) {
    if (WARNED.add(message)) {
      System.getLogger("fencepost.guard").log(System.Logger.Level.WARNING, message);
    }
  }

  private static void checkPostgres(Connection connection) throws SQLException {
    String state = postgresState(connection);
    if (state.equals("IDLE")) {
      throw TransactionMisuseException.endedInsideBlock(null);
    }
    if (!state.equals("OPEN")) {
      execute(connection, "SELECT 1");
      if (!state.equals("FAILED")) {
        warnOnce(
            "the connection lacks pgjdbc's BaseConnection.getTransactionState, so the guard cannot"
                + " detect that fenced code has ended its transaction: use pgjdbc 42, and a pool"
                + " that supports unwrap");
      }
    }
  }

  /** Returns IDLE, OPEN, FAILED or "unknown". */
  static String postgresState(Connection connection) {
    try {
      return POSTGRES_STATE == null
          ? "unknown"
          : String.valueOf(
              POSTGRES_STATE.invoke(connection.unwrap(POSTGRES_STATE.getDeclaringClass())));
    } catch (ReflectiveOperationException | SQLException e) {
      return "unknown";
    }
  }

  private static Method findPostgresState() {
    try {
      return Class.forName("org.postgresql.core.BaseConnection").getMethod("getTransactionState");
    } catch (ReflectiveOperationException | LinkageError e) {
      return null;
    }
  }

  static void execute(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }
}

package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;

/**
 * Fences JDBC transactions. If Spring manages them, use {@link SpringGuard}. Instances are
 * immutable.
 *
 * <p>The methods throw {@link StaleTokenException}, {@link ForeignTokenException}, {@link
 * OldSnapshotException}, {@link MissingTableException} or {@link TransactionMisuseException}. After
 * these and all other failures to raise a mark, the transaction is rolled back.
 */
public final class JdbcGuard {
  private final MarksTable table;

  /** Code that runs in a fenced transaction. Its exceptions reach the caller unchanged. */
  @FunctionalInterface
  public interface Block<E extends Exception> {
    /** Runs after the marks have been raised. The connection refuses to end the transaction. */
    void run(Connection connection) throws SQLException, E;
  }

  /** A {@link Block} with a result. */
  @FunctionalInterface
  public interface Call<T, E extends Exception> {
    /** Runs after the marks have been raised. The connection refuses to end the transaction. */
    T call(Connection connection) throws SQLException, E;
  }

  /** Uses the table {@code fencing_marks}. */
  public JdbcGuard() {
    this(new MarksTable());
  }

  /** Uses another table, or a fixed issuer. */
  public JdbcGuard(MarksTable table) {
    this.table = required("table", table);
  }

  /**
   * Takes a connection, raises the marks, runs the block and commits. An exception rolls back.
   * Inside a block with the same data source, it joins that transaction.
   */
  public <E extends Exception> void fenced(DataSource source, FencingTokens tokens, Block<E> block)
      throws SQLException, E {
    fencedCall(source, tokens, withoutResult(block));
  }

  /**
   * Begins a transaction, raises the marks, runs the block and commits. An exception rolls back.
   * Inside another block, it joins that transaction. Otherwise the connection must be in
   * auto-commit mode: JDBC does not show whether the caller or a pool has turned that off, so it is
   * unknown who would commit.
   */
  public <E extends Exception> void fenced(
      Connection connection, FencingTokens tokens, Block<E> block) throws SQLException, E {
    fencedCall(connection, tokens, withoutResult(block));
  }

  /** Like {@link #fenced(DataSource, FencingTokens, Block)}, and returns the block's result. */
  public <T, E extends Exception> T fencedCall(
      DataSource source, FencingTokens tokens, Call<T, E> block) throws SQLException, E {
    Call<T, E> fenced = raisingFirst(tokens, block);
    JdbcTransaction open = JdbcTransaction.find(required("source", source));
    if (open != null) {
      return open.join(fenced);
    }
    Connection connection = source.getConnection();
    try {
      return JdbcTransaction.run(source, connection, fenced);
    } finally {
      Transactions.afterEnd(connection::close);
    }
  }

  /** Like {@link #fenced(Connection, FencingTokens, Block)}, and returns the block's result. */
  public <T, E extends Exception> T fencedCall(
      Connection connection, FencingTokens tokens, Call<T, E> block) throws SQLException, E {
    Call<T, E> fenced = raisingFirst(tokens, block);
    JdbcTransaction open = JdbcTransaction.find(required("connection", connection));
    if (open != null) {
      return open.join(fenced);
    }
    if (!connection.getAutoCommit()) {
      var misuse =
          new TransactionMisuseException(
              "auto-commit is off, so fenced cannot know who commits: call raiseMark and commit"
                  + " yourself, or pass the DataSource");
      refuse(connection, misuse, table.earlierWrites());
      throw misuse;
    }
    return JdbcTransaction.run(null, connection, fenced);
  }

  /**
   * Raises the marks in the connection's transaction, which protects the rest of it. After a
   * failure, the connection refuses writes until you end the transaction, except in H2. If the
   * rollback has undone your writes, the commit fails, except in MySQL, MariaDB and H2.
   */
  public void raiseMark(Connection connection, FencingTokens tokens) throws SQLException {
    boolean isInBlock = JdbcTransaction.find(required("connection", connection)) != null;
    EarlierWrites writes = isInBlock ? EarlierWrites.IRRELEVANT : table.earlierWrites();
    try {
      table.raise(connection, table.prepare(tokens), 0, writes);
    } catch (SQLException | RuntimeException e) {
      refuse(connection, e, writes);
      throw e;
    }
  }

  private static void refuse(Connection connection, Exception refusal, EarlierWrites writes) {
    JdbcTransaction open = JdbcTransaction.find(connection);
    if (open != null) {
      open.refuse(refusal);
    } else {
      Transactions.cleanUp(refusal, () -> Transactions.discard(connection, writes));
    }
  }

  private <T, E extends Exception> Call<T, E> raisingFirst(FencingTokens tokens, Call<T, E> block) {
    required("block", block);
    return connection -> {
      raiseMark(connection, tokens);
      return block.call(connection);
    };
  }

  private static <E extends Exception> Call<Void, E> withoutResult(Block<E> block) {
    required("block", block);
    return connection -> {
      block.run(connection);
      return null;
    };
  }
}

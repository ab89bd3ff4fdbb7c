package fencepost.guard;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;

/** A transaction that a block of {@link JdbcGuard} has begun, and that only this block may end. */
final class JdbcTransaction {
  private static final ThreadLocal<JdbcTransaction> INNERMOST = new ThreadLocal<>();

  private final JdbcTransaction enclosing = INNERMOST.get();
  private final DataSource source;
  private final Connection connection;

  /** The connection as blocks see it. */
  private final Connection handle;

  private volatile Exception refusal;
  private volatile boolean finished;

  private JdbcTransaction(DataSource source, Connection connection) {
    this.source = source;
    this.connection = connection;
    this.handle =
        (Connection)
            Proxy.newProxyInstance(
                JdbcTransaction.class.getClassLoader(),
                new Class<?>[] {Connection.class},
                this::invoke);
  }

  /** Returns this thread's transaction on a data source or a connection, or null. */
  static JdbcTransaction find(Object target) {
    JdbcTransaction open = INNERMOST.get();
    while (open != null
        && target != open.source
        && target != open.connection
        && target != open.handle) {
      open = open.enclosing;
    }
    return open;
  }

  /** Runs the block in a new transaction. The source may be null. */
  static <T, E extends Exception> T run(
      DataSource source, Connection connection, JdbcGuard.Call<T, E> block) throws SQLException, E {
    OpenTransactions.refuse(source, connection);
    boolean autoCommit = connection.getAutoCommit();
    var transaction = new JdbcTransaction(source, connection);
    T result;
    INNERMOST.set(transaction);
    try {
      connection.setAutoCommit(false);
      Transactions.watch(connection);
      result = transaction.join(block);
      Transactions.checkIntact(connection);
      connection.commit();
    } catch (Throwable e) {
      Transactions.cleanUp(
          e,
          () -> {
            // Only after a rollback: turning auto-commit on commits.
            if (!connection.getAutoCommit()) {
              Transactions.rollBack(connection);
            }
            connection.setAutoCommit(autoCommit);
          });
      throw e;
    } finally {
      transaction.finished = true;
      INNERMOST.set(transaction.enclosing);
    }
    Transactions.afterEnd(() -> connection.setAutoCommit(autoCommit));
    return result;
  }

  /** Runs the block. If it swallows a refusal, this throws the refusal again. */
  <T, E extends Exception> T join(JdbcGuard.Call<T, E> block) throws SQLException, E {
    T result = block.call(handle);
    if (refusal instanceof SQLException e) {
      throw e;
    }
    if (refusal instanceof RuntimeException e) {
      throw e;
    }
    return result;
  }

  void refuse(Exception error) {
    if (refusal == null) {
      refusal = error;
    }
    Transactions.cleanUp(error, () -> Transactions.discard(connection, EarlierWrites.IRRELEVANT));
  }

  private Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
    String name = method.getName();
    if (name.equals("equals")) {
      return proxy == arguments[0];
    }
    // Libraries close the connections that they get, and the block still needs this one.
    if (name.equals("close")) {
      return null;
    }
    if (finished && method.getDeclaringClass() != Object.class) {
      if (name.equals("isClosed")) {
        return true;
      }
      throw new TransactionMisuseException(
          "the fenced block has ended: use its connection only inside it");
    }
    boolean ends =
        name.equals("commit")
            || name.equals("rollback") && arguments == null
            || name.equals("setAutoCommit") && (Boolean) arguments[0];
    if (ends) {
      var misuse =
          new TransactionMisuseException(
              name + " would end the fenced transaction: return to commit, or throw to roll back");
      refuse(misuse);
      throw misuse;
    }
    // The refusal has removed the savepoints, and an error about that would hide it.
    if (refusal != null && (name.equals("rollback") || name.equals("releaseSavepoint"))) {
      return null;
    }
    try {
      return method.invoke(connection, arguments);
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }
}

package fencepost.stacks;

import fencepost.guard.FencedBlock;
import fencepost.guard.FencingTokens;
import fencepost.guard.JdbcGuard;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.ArrayList;
import java.util.List;

/** An application with one JDBC connection. */
final class JdbcStack implements Stack {
  private final JdbcGuard guard = new JdbcGuard();
  private Connection connection;

  private JdbcStack(Connection connection) {
    this.connection = connection;
  }

  /** Runs the commands on standard input. */
  public static void main(String[] args) throws Exception {
    String limit = Stack.url().startsWith("jdbc:mariadb:") ? "\tcommit-after-refusal" : "";
    Interpreter.run(
        new JdbcStack(DriverManager.getConnection(Stack.url())),
        "ready\thidden-savepoints" + limit);
  }

  @Override
  public void begin(FencedBlock<Exception> block) throws Exception {
    replaceIfDisconnected();
    connection.setAutoCommit(false);
    try {
      block.run();
      connection.commit();
    } catch (Exception e) {
      connection.rollback();
      throw e;
    } finally {
      connection.setAutoCommit(true);
    }
  }

  @Override
  public void savepoint(FencedBlock<Exception> block) throws Exception {
    Savepoint savepoint = connection.setSavepoint();
    try {
      block.run();
    } catch (Exception e) {
      connection.rollback(savepoint);
      throw e;
    }
    connection.releaseSavepoint(savepoint);
  }

  @Override
  public void fenced(FencingTokens tokens, FencedBlock<Exception> block) throws Exception {
    replaceIfDisconnected();
    Connection outer = connection;
    try {
      guard.fenced(
          outer,
          tokens,
          inner -> {
            connection = inner;
            block.run();
          });
    } finally {
      connection = outer;
    }
  }

  @Override
  public void raise(FencingTokens tokens) throws SQLException {
    guard.raiseMark(connection, tokens);
  }

  @Override
  public long read() throws SQLException {
    try (var select = connection.prepareStatement("SELECT balance FROM accounts WHERE id = 1");
        var row = select.executeQuery()) {
      row.next();
      return row.getLong(1);
    }
  }

  @Override
  public void save(long balance) throws SQLException {
    update("UPDATE accounts SET balance = ? WHERE id = 1", balance);
  }

  @Override
  public void insert(long entry) throws SQLException {
    update("INSERT INTO entries (id) VALUES (?)", entry);
  }

  @Override
  public void execute(String sql) throws SQLException {
    try (var statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }

  @Override
  public List<Long> query(String sql) throws SQLException {
    var column = new ArrayList<Long>();
    try (var statement = connection.createStatement();
        var row = statement.executeQuery(sql)) {
      while (row.next()) {
        column.add(row.getLong(1));
      }
    }
    return column;
  }

  private void replaceIfDisconnected() throws SQLException {
    if (connection.isClosed()) {
      connection = DriverManager.getConnection(Stack.url());
    }
  }

  private void update(String sql, long value) throws SQLException {
    try (var statement = connection.prepareStatement(sql)) {
      statement.setLong(1, value);
      statement.executeUpdate();
    }
  }
}

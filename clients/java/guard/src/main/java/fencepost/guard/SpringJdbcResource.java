package fencepost.guard;

import static org.springframework.jdbc.datasource.ConnectionHolder.SAVEPOINT_NAME_PREFIX;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The connection of a {@code DataSourceTransactionManager}. */
final class SpringJdbcResource implements SpringResource {
  private final DataSource source;

  /** It applies the transaction's timeout, and translates exceptions. */
  private final JdbcTemplate template;

  SpringJdbcResource(DataSource source) {
    this.source = source;
    this.template = new JdbcTemplate(source);
  }

  @Override
  public void raise(MarksTable table, List<Sequencer> prepared) {
    run(connection -> table.raise(connection, prepared, 0, EarlierWrites.IRRELEVANT));
  }

  @Override
  public void run(JdbcGuard.Block<RuntimeException> statements) {
    ConnectionCallback<Void> callback =
        connection -> {
          statements.run(connection);
          return null;
        };
    template.execute(callback);
  }

  /**
   * The rollback removes the savepoints of nested transactions. Spring would fail to roll back to
   * them, and throw that error instead of the refusal. So this creates them again.
   */
  @Override
  public void discard(RuntimeException refusal) {
    Transactions.cleanUp(
        refusal,
        () -> {
          var holder = (ConnectionHolder) TransactionSynchronizationManager.getResource(source);
          Connection connection = holder.getConnection();
          // SQLite's driver gives savepoints its own names. The lock lasts until Spring's rollback.
          if (MarksDialect.of(connection) == MarksDialect.SQLITE && countSavepoints(holder) > 0) {
            return;
          }
          Transactions.discard(connection, EarlierWrites.IRRELEVANT);
          int count = countSavepoints(holder);
          for (int number = 1; number <= count; number++) {
            connection.setSavepoint(SAVEPOINT_NAME_PREFIX + number);
          }
        });
  }

  /** Spring shows how many savepoints it has created only in the name of the next one. */
  private static int countSavepoints(ConnectionHolder holder) throws SQLException {
    String next = holder.createSavepoint().getSavepointName();
    return Integer.parseInt(next.substring(SAVEPOINT_NAME_PREFIX.length())) - 1;
  }
}

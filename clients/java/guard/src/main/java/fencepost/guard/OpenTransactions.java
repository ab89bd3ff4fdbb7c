package fencepost.guard;

import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Keeps a block from taking over a transaction that its caller has begun, which it would commit or
 * roll back. JDBC does not show one, because a pool may also turn auto-commit off.
 */
final class OpenTransactions {
  private static final boolean HAS_SPRING = hasSpring();

  private OpenTransactions() {}

  /**
   * Throws if the connection is known to be in one, and leaves it as it is. The source may be null.
   */
  static void refuse(DataSource source, Connection connection) throws SQLException {
    if (!connection.getAutoCommit()) {
      if (source != null && HAS_SPRING && Spring.sharesItsTransaction(source)) {
        throw new TransactionMisuseException(
            "this data source returns the connection of Spring's transaction: use SpringGuard");
      }
    } else if (MarksDialect.of(connection) == MarksDialect.POSTGRES
        && Transactions.postgresState(connection).matches("OPEN|FAILED")) {
      throw new TransactionMisuseException(
          "a statement has begun a transaction on this connection: begin it with"
              + " setAutoCommit(false) instead, and call raiseMark");
    }
  }

  private static boolean hasSpring() {
    try {
      Class.forName("org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy");
      Class.forName("org.springframework.transaction.support.TransactionSynchronizationManager");
      return true;
    } catch (ClassNotFoundException | LinkageError e) {
      return false;
    }
  }

  /** It is loaded only if Spring is present. */
  private static final class Spring {
    static boolean sharesItsTransaction(DataSource source) {
      var proxy = TransactionAwareDataSourceProxy.class;
      try {
        return TransactionSynchronizationManager.isActualTransactionActive()
            && source.isWrapperFor(proxy)
            && TransactionSynchronizationManager.hasResource(
                source.unwrap(proxy).getTargetDataSource());
      } catch (SQLException | UnsupportedOperationException e) {
        return false; // Not every data source implements these methods.
      }
    }
  }
}

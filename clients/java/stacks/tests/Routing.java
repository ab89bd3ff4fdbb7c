package fencepost.stacks.tests;

import java.util.Map;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.function.Executable;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The usual ways in which a Spring application sends reads to a replica. */
enum Routing {
  READ_ONLY_FLAG,
  READ_ONLY_DATA_SOURCE,
  THREAD_LOCAL;

  private static final ThreadLocal<Boolean> WANTS_REPLICA = ThreadLocal.withInitial(() -> false);

  /** Sets the key of {@link #THREAD_LOCAL}, as an aspect around a method would. */
  static void withReplicaKey(Executable code) throws Throwable {
    WANTS_REPLICA.set(true);
    try {
      code.execute();
    } finally {
      WANTS_REPLICA.remove();
    }
  }

  DataSource between(DataSource primary, DataSource replica) {
    return switch (this) {
      case READ_ONLY_FLAG ->
          new LazyConnectionDataSourceProxy(
              router(
                  primary,
                  replica,
                  TransactionSynchronizationManager::isCurrentTransactionReadOnly));
      case READ_ONLY_DATA_SOURCE -> {
        var proxy = new LazyConnectionDataSourceProxy(primary);
        proxy.setReadOnlyDataSource(replica);
        yield proxy;
      }
      case THREAD_LOCAL -> router(primary, replica, WANTS_REPLICA::get);
    };
  }

  private static DataSource router(
      DataSource primary, DataSource replica, Supplier<Boolean> wantsReplica) {
    var router =
        new AbstractRoutingDataSource() {
          @Override
          protected Object determineCurrentLookupKey() {
            return wantsReplica.get();
          }
        };
    router.setTargetDataSources(Map.of(false, primary, true, replica));
    router.afterPropertiesSet();
    return router;
  }
}

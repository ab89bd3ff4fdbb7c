package fencepost.stacks.tests;

import com.zaxxer.hikari.HikariDataSource;
import fencepost.guard.SpringGuard;
import java.sql.Connection;
import java.sql.Statement;
import java.util.List;
import org.apache.ibatis.annotations.Select;
import org.apache.ibatis.annotations.Update;
import org.apache.ibatis.executor.resultset.ResultSetHandler;
import org.apache.ibatis.executor.statement.StatementHandler;
import org.apache.ibatis.mapping.BoundSql;
import org.apache.ibatis.mapping.Environment;
import org.apache.ibatis.plugin.Interceptor;
import org.apache.ibatis.plugin.Intercepts;
import org.apache.ibatis.plugin.Invocation;
import org.apache.ibatis.plugin.Signature;
import org.apache.ibatis.reflection.SystemMetaObject;
import org.apache.ibatis.session.Configuration;
import org.apache.ibatis.session.ExecutorType;
import org.apache.ibatis.session.SqlSessionFactoryBuilder;
import org.mybatis.spring.SqlSessionTemplate;
import org.mybatis.spring.transaction.SpringManagedTransactionFactory;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A new database with MyBatis in Spring's transactions. */
final class MyBatis implements AutoCloseable {
  interface Balance {
    @Select("SELECT balance FROM accounts WHERE id = 1")
    long get();

    @Update("UPDATE accounts SET balance = #{value} WHERE id = 1")
    void set(long value);
  }

  /** Changes updates and results. */
  @Intercepts({
    @Signature(
        type = StatementHandler.class,
        method = "prepare",
        args = {Connection.class, Integer.class}),
    @Signature(type = ResultSetHandler.class, method = "handleResultSets", args = Statement.class)
  })
  static final class Plugin implements Interceptor {
    @Override
    public Object intercept(Invocation call) throws Exception {
      if (call.getTarget() instanceof StatementHandler handler) {
        BoundSql bound = handler.getBoundSql();
        SystemMetaObject.forObject(bound).setValue("sql", bound.getSql().replace("?", "? + 1000"));
        return call.proceed();
      }
      return ((List<?>) call.proceed()).stream().map(value -> (Long) value + 7).toList();
    }
  }

  final HikariDataSource pool = new HikariDataSource();
  final DataSourceTransactionManager manager = new DataSourceTransactionManager(pool);
  final SpringGuard guard = new SpringGuard(manager);
  final Database database;

  MyBatis(String driver) throws Exception {
    database = Database.create(driver);
    pool.setJdbcUrl(database.url());
    pool.setMaximumPoolSize(2);
    pool.setTransactionIsolation("TRANSACTION_READ_COMMITTED");
  }

  Balance mapper(ExecutorType executor, Interceptor... plugins) {
    var settings =
        new Configuration(new Environment("test", new SpringManagedTransactionFactory(), pool));
    settings.addMapper(Balance.class);
    List.of(plugins).forEach(settings::addInterceptor);
    return new SqlSessionTemplate(new SqlSessionFactoryBuilder().build(settings), executor)
        .getMapper(Balance.class);
  }

  void required(Runnable code) {
    new TransactionTemplate(manager).executeWithoutResult(status -> code.run());
  }

  void nested(Runnable code) {
    var template = new TransactionTemplate(manager);
    template.setPropagationBehavior(TransactionTemplate.PROPAGATION_NESTED);
    template.executeWithoutResult(status -> code.run());
  }

  @Override
  public void close() {
    pool.close();
  }
}

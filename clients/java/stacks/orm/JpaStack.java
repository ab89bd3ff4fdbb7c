package fencepost.stacks;

import com.zaxxer.hikari.HikariDataSource;
import fencepost.guard.FencedBlock;
import fencepost.guard.FencingTokens;
import fencepost.guard.JpaGuard;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityTransaction;
import java.sql.Connection;
import java.util.logging.LogManager;
import org.hibernate.Session;
import org.hibernate.cfg.Configuration;

/** An application with one EntityManager, which caches the account between transactions. */
final class JpaStack extends OrmStack {
  private final JpaGuard guard = new JpaGuard();

  private JpaStack(EntityManager entityManager) {
    super(entityManager);
  }

  /** Runs the commands on standard input. */
  public static void main(String[] args) throws Exception {
    LogManager.getLogManager().reset();
    var pool = new HikariDataSource();
    pool.setJdbcUrl(Stack.url());
    pool.setMaximumPoolSize(1);
    var configuration =
        new Configuration().addAnnotatedClass(Account.class).addAnnotatedClass(Entry.class);
    configuration.getProperties().put("jakarta.persistence.nonJtaDataSource", pool);
    var factory = configuration.buildSessionFactory();
    Interpreter.run(new JpaStack(factory.createEntityManager()), "ready");
  }

  @Override
  public void begin(FencedBlock<Exception> block) throws Exception {
    // Without the guard, the application must forget what earlier transactions have read.
    entityManager.clear();
    EntityTransaction transaction = entityManager.getTransaction();
    transaction.begin();
    try {
      block.run();
      transaction.commit();
    } catch (Exception e) {
      if (transaction.isActive()) {
        transaction.rollback();
      }
      entityManager.clear();
      replaceIfDisconnected();
      throw e;
    }
  }

  @Override
  public void fenced(FencingTokens tokens, FencedBlock<Exception> block) throws Exception {
    try {
      guard.fenced(entityManager, tokens, block);
    } catch (Exception e) {
      replaceIfDisconnected();
      throw e;
    }
  }

  /** After a failed rollback, an EntityManager keeps its lost connection. */
  private void replaceIfDisconnected() {
    if (!entityManager.getTransaction().isActive()
        && entityManager.unwrap(Session.class).doReturningWork(Connection::isClosed)) {
      EntityManager lost = entityManager;
      entityManager = lost.getEntityManagerFactory().createEntityManager();
      lost.close();
    }
  }

  @Override
  public void raise(FencingTokens tokens) {
    guard.raiseMark(entityManager, tokens);
  }
}

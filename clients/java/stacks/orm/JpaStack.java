package fencepost.stacks;

import fencepost.guard.FencedBlock;
import fencepost.guard.FencingTokens;
import fencepost.guard.JpaGuard;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityTransaction;
import java.util.logging.LogManager;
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
    var factory =
        new Configuration()
            .addAnnotatedClass(Account.class)
            .addAnnotatedClass(Entry.class)
            .setProperty("jakarta.persistence.jdbc.url", Stack.url())
            .buildSessionFactory();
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
      throw e;
    }
  }

  @Override
  public void fenced(FencingTokens tokens, FencedBlock<Exception> block) throws Exception {
    guard.fenced(entityManager, tokens, block);
  }

  @Override
  public void raise(FencingTokens tokens) {
    guard.raiseMark(entityManager, tokens);
  }
}

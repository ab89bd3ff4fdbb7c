package fencepost.guard;

import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceException;
import java.util.List;
import java.util.function.Consumer;
import org.hibernate.engine.spi.SessionImplementor;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;

/**
 * The Hibernate session of a {@code JpaTransactionManager} or {@code HibernateTransactionManager}.
 */
record SpringJpaResource(EntityManagerFactory factory) implements SpringResource {
  static SpringResource of(Object resourceFactory) {
    if (resourceFactory instanceof EntityManagerFactory factory) {
      return new SpringJpaResource(factory);
    }
    throw SpringResource.unsupportedManager();
  }

  @Override
  public void raise(MarksTable table, List<Sequencer> prepared) {
    withSession(session ->
        SessionMarks.of(session).raise(session, table, () -> prepared, EarlierWrites.IRRELEVANT));
  }

  @Override
  public void run(JdbcGuard.Block<RuntimeException> statements) {
    withSession(session -> session.doWork(statements::run));
  }

  @Override
  public void discard(RuntimeException refusal) {
    Transactions.cleanUp(
        refusal,
        () ->
            withSession(
                session -> SessionMarks.discard(session, refusal, EarlierWrites.IRRELEVANT)));
  }

  @Override
  public void undo(List<String> keys) {
    withSession(session -> SessionMarks.of(session).undo(session, keys));
  }

  @Override
  public void checkWrites() {
    withSession(session -> SessionMarks.of(session).merges().check());
  }

  private void withSession(Consumer<SessionImplementor> action) {
    try {
      action.accept(
          EntityManagerFactoryUtils.getTransactionalEntityManager(factory)
              .unwrap(SessionImplementor.class));
    } catch (PersistenceException e) {
      if (factory instanceof EntityManagerFactoryInfo info && info.getJpaDialect() != null) {
        throw DataAccessUtils.translateIfNecessary(e, info.getJpaDialect());
      }
      throw e;
    }
  }
}

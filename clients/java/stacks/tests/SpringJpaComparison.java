package fencepost.stacks.tests;

import fencepost.guard.Sequencer;
import fencepost.guard.SpringGuard;
import java.util.List;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.vendor.HibernateJpaDialect;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The programs for Hibernate, in Spring's transactions with Open Session in View. */
final class SpringJpaComparison extends JpaComparison {
  private final JpaTransactionManager manager;

  SpringJpaComparison(Customers customers) {
    super(customers);
    manager = new JpaTransactionManager(customers.factory);
    manager.setJpaDialect(new HibernateJpaDialect());
  }

  @Override
  List<String> around(Runnable program) throws Exception {
    Object factory = manager.getResourceFactory();
    return super.around(() -> {
      TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(session));
      try {
        program.run();
      } finally {
        TransactionSynchronizationManager.unbindResource(factory);
      }
    });
  }

  @Override
  void ownTransaction(Runnable code) {
    new TransactionTemplate(manager).executeWithoutResult(status -> code.run());
  }

  @Override
  void fenced(Sequencer token, Runnable code) {
    new SpringGuard(manager).fenced(token, code::run);
  }
}

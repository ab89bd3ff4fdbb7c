package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.JpaGuard;
import fencepost.guard.SpringGuard;
import fencepost.guard.StaleTokenException;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import org.hibernate.SessionFactory;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.SpringVersion;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.NestedTransactionNotSupportedException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;

/** SpringGuard with Spring Boot's JpaTransactionManager. */
class SpringJpaTest extends SpringCases {
  @Override
  ConfigurableApplicationContext start() {
    return Boot.start(database, List.of(JpaBeans.class), "spring.jpa.hibernate.ddl-auto=none");
  }

  @Override
  void write() {
    context.getBean(Accounts.class).findById(1L).orElseThrow().balance += 1;
  }

  @Test
  void springHasNoSavepointsThatCouldUndoAMark() throws Throwable {
    open("postgresql");
    assertThrows(
        NestedTransactionNotSupportedException.class,
        () -> service.required(() -> service.nested(this::raiseAndWrite)));
  }

  @Test
  void worksWithHibernateTransactionManager() throws Throwable {
    open("mariadb");
    var factory = context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class);
    var manager = hibernateManager(factory);
    var hibernate = new SpringGuard(manager);
    EntityManager shared = SharedEntityManagerCreator.createSharedEntityManager(factory);
    hibernate.fenced(token(5), () -> shared.find(Account.class, 1L).balance += 1);
    Consumer<TransactionStatus> swallowing =
        status -> {
          assertThrows(StaleTokenException.class, () -> hibernate.raiseMark(token(4)));
          shared.find(Account.class, 1L).balance += 1;
        };
    var template = new TransactionTemplate(manager);
    assertThrows(
        UnexpectedRollbackException.class, () -> template.executeWithoutResult(swallowing));
    assertEquals(101, database.balance());
  }

  @Test
  void jpaGuardJoinsWithTheSharedEntityManager() throws Throwable {
    open("postgresql");
    var factory = context.getBean(EntityManagerFactory.class);
    EntityManager shared = SharedEntityManagerCreator.createSharedEntityManager(factory);
    var jpa = new JpaGuard();
    assertMisuse("SpringGuard", () -> jpa.raiseMark(shared, token(5)));
    assertMisuse("SpringGuard", () -> jpa.fenced(shared, token(5), this::write));
    assertMisuse("read-only", () -> service.readOnly(() -> jpa.raiseMark(shared, token(5))));
    service.required(() -> jpa.fenced(shared, token(5), this::write));
    Executable swallowing =
        () -> {
          write();
          assertThrows(StaleTokenException.class, () -> jpa.raiseMark(shared, token(4)));
        };
    assertThrows(RuntimeException.class, () -> service.required(swallowing));
    assertEquals(101, database.balance());
  }

  private PlatformTransactionManager hibernateManager(SessionFactory factory) throws Exception {
    String location = SpringVersion.getVersion().startsWith("6.") ? "hibernate5" : "jpa.hibernate";
    Object manager =
        Class.forName("org.springframework.orm." + location + ".HibernateTransactionManager")
            .getConstructor(SessionFactory.class)
            .newInstance(factory);
    new BeanWrapperImpl(manager).setPropertyValue("nestedTransactionAllowed", true);
    return (PlatformTransactionManager) manager;
  }

  /** Reads the account, rolls a nested block back, and continues the transaction. */
  private void undoAMark(Consumer<Account> block, BiConsumer<SpringGuard, Account> rest)
      throws Exception {
    var factory = context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class);
    var template = new TransactionTemplate(hibernateManager(factory));
    template.setPropagationBehavior(TransactionTemplate.PROPAGATION_NESTED);
    var hibernate = new SpringGuard(template.getTransactionManager());
    EntityManager shared = SharedEntityManagerCreator.createSharedEntityManager(factory);
    template.executeWithoutResult(outer -> {
      Account account = shared.find(Account.class, 1L);
      template.executeWithoutResult(nested -> {
        hibernate.fenced(token(5), () -> block.accept(account));
        nested.setRollbackOnly();
      });
      assertDoesNotThrow(() -> database.deposit(token(6)));
      rest.accept(hibernate, account);
    });
  }

  @Test
  void markThatASavepointHasUndoneReloadsAgain() throws Throwable {
    open("postgresql");
    undoAMark(account -> {}, (again, account) -> again.fenced(token(7), () -> account.add(1)));
    assertEquals(111, database.balance());
  }

  @Test
  void unflushedChangeDoesNotOutlastItsMark() throws Throwable {
    open("postgresql");
    assertMisuse("flush", () -> undoAMark(account -> account.add(1), (again, account) -> {}));
    assertEquals(110, database.balance());
  }

  @Test
  void pendingChangesSurviveMarksThatDoNotFlush() throws Throwable {
    open("postgresql");
    var factory = context.getBean(EntityManagerFactory.class);
    EntityManager shared = SharedEntityManagerCreator.createSharedEntityManager(factory);
    service.required(() -> {
      Account loaded = shared.find(Account.class, 1L);
      var created = new Account();
      created.id = 2;
      created.balance = 20;
      shared.persist(created);
      guard.fenced(token("a", 5), () -> loaded.add(1));
      guard.fenced(
          token("b", 5),
          () -> shared.createQuery("UPDATE Account SET balance = 2 * balance").executeUpdate());
    });
    assertEquals(242, database.number("SELECT SUM(balance) FROM accounts"));
  }
}

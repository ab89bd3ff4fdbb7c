package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.JpaGuard;
import fencepost.guard.SpringGuard;
import fencepost.guard.StaleTokenException;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.function.Consumer;
import org.hibernate.SessionFactory;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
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
    String location = SpringVersion.getVersion().startsWith("6.") ? "hibernate5" : "jpa.hibernate";
    var manager =
        (PlatformTransactionManager)
            Class.forName("org.springframework.orm." + location + ".HibernateTransactionManager")
                .getConstructor(SessionFactory.class)
                .newInstance(factory);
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
}

package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.JpaGuard;
import fencepost.guard.StaleTokenException;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.NestedTransactionNotSupportedException;

/** SpringGuard with Spring Boot's JpaTransactionManager. */
class SpringJpaTest extends SpringCases {
  @Override
  ConfigurableApplicationContext start() {
    return Boot.start(database, List.of(JpaBeans.class));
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

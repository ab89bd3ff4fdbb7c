package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.FencedBlock;
import fencepost.guard.JdbcGuard;
import fencepost.guard.JpaGuard;
import fencepost.guard.StaleTokenException;
import fencepost.guard.TransactionMisuseException;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityNotFoundException;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceException;
import java.io.IOException;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.logging.LogManager;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.Immutable;
import org.hibernate.annotations.Subselect;
import org.hibernate.cfg.Configuration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** JpaGuard with a resource-local session. */
@Timeout(120)
class JpaTest {
  private final JpaGuard guard = new JpaGuard();
  private final List<String> statements = new ArrayList<>();
  private Database database;
  private SessionFactory factory;
  private Session session;

  @Entity(name = "BalanceView")
  @Immutable
  @Subselect("SELECT id, balance FROM accounts")
  static class BalanceView {
    @Id long id;
    long balance;
  }

  static List<String> drivers() {
    return List.of("postgresql", "mariadb", "sqlite");
  }

  private void open(String driver) throws Exception {
    LogManager.getLogManager().reset();
    database = Database.create(driver);
    var configuration =
        new Configuration()
            .addAnnotatedClass(Account.class)
            .addAnnotatedClass(Entry.class)
            .addAnnotatedClass(BalanceView.class)
            .setProperty("jakarta.persistence.jdbc.url", database.url());
    configuration.setStatementInspector(sql -> {
      statements.add(sql);
      return sql;
    });
    factory = configuration.buildSessionFactory();
    session = factory.openSession();
  }

  @AfterEach
  void close() {
    session.close();
    factory.close();
  }

  private Account account() {
    return session.find(Account.class, 1L);
  }

  private Account loadEarlier() {
    return guard.fencedCall(
        session,
        token(1),
        () -> {
          assertEquals(0, account().entries.size());
          // The row's lock ends with this transaction.
          account().balance += 1;
          session.flush();
          account().balance -= 1;
          return account();
        });
  }

  @Test
  void savepointPrecedesTheMark() throws Exception {
    open("mariadb");
    guard.fenced(session, token(5), () -> session.doWork(Database::assertSavepointPrecedesMark));
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void reloadsEntitiesAndTheirCollections(String driver) throws Exception {
    open(driver);
    Account account = loadEarlier();
    database.deposit(token(5));
    database.execute("INSERT INTO entries VALUES (1, 1)");
    for (long id : new long[] {2, 3}) {
      guard.fenced(
          session,
          token(6),
          () -> {
            assertEquals(id - 1, account.entries.size());
            account.entries.add(Entry.of(id, account));
            account.balance += 1;
          });
    }
    assertEquals(112, database.balance());
    assertEquals(3, database.entries());
  }

  @Test
  void changeToAReplacedCollectionIsNotLostSilently() throws Exception {
    open("postgresql");
    Account account = loadEarlier();
    List<Entry> old = account.entries;
    database.execute("INSERT INTO entries VALUES (2, 1)");
    FencedBlock<RuntimeException> block = () -> old.add(Entry.of(1, account));
    assertThrows(TransactionMisuseException.class, () -> guard.fenced(session, token(5), block));
    assertEquals(1, database.mark());
    guard.fenced(session, token(5), () -> account().entries.add(Entry.of(1, account())));
    assertEquals(2, database.entries());
  }

  @Test
  void unchangedCollectionOutlastsTheRefreshOfItsOwner() throws Exception {
    open("postgresql");
    Account account = loadEarlier();
    List<Entry> held = account.entries;
    database.deposit(token(1));
    guard.fenced(session, token(5), () -> held.add(Entry.of(1, account)));
    assertEquals(110, account.balance);
    assertEquals(1, database.entries());
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "postgresql&autosave=always", "mariadb", "sqlite", "h2"})
  void commitFailsIfARefusalHasUndoneAWriteOrPrecedesOne(String driver) throws Exception {
    open(driver);
    database.deposit(token("stale", 6));
    Runnable refused =
        () ->
            assertThrows(
                StaleTokenException.class,
                () -> guard.fenced(session, token("stale", 5), () -> {}));
    Runnable write = () -> guard.fenced(session, token(5), () -> account().balance += 1);
    Runnable invalid =
        () -> assertThrows(RuntimeException.class, () -> guard.raiseMark(session, null));
    List<List<Runnable>> programs =
        List.of(
            List.of(write, refused),
            List.of(write, session::flush, refused),
            List.of(write, session::flush, refused, invalid),
            List.of(() -> session.persist(Entry.of(1, null)), refused),
            List.of(() -> session.doWork(connection -> Database.add(connection, 1)), invalid),
            List.of(refused, () -> account().balance += 1));
    for (List<Runnable> program : programs) {
      session.beginTransaction();
      program.forEach(Runnable::run);
      assertThrows(PersistenceException.class, session.getTransaction()::commit);
      assertEquals(110, database.balance());
      assertEquals(0, database.entries());
    }
    session.beginTransaction();
    write.run();
    session.getTransaction().commit();
    assertEquals(111, database.balance());
  }

  @ParameterizedTest
  @ValueSource(strings = {"postgresql", "sqlite"})
  void transactionWithoutWritesCommitsAfterARefusal(String driver) throws Exception {
    open(driver);
    database.deposit(token(6));
    session.beginTransaction();
    account();
    assertThrows(StaleTokenException.class, () -> guard.raiseMark(session, token(5)));
    session.getTransaction().commit();
    guard.fenced(session, token(6), () -> account().balance += 1);
    assertEquals(111, database.balance());
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "postgresql&options=-c%20lock_timeout=50",
        "mariadb&sessionVariables=innodb_lock_wait_timeout=0"
      })
  void commitFailsAfterASwallowedLockTimeout(String driver) throws Exception {
    open(driver);
    try (Connection holder = database.connect()) {
      holder.setAutoCommit(false);
      new JdbcGuard().raiseMark(holder, token(5));
      session.beginTransaction();
      account().balance += 1;
      session.flush();
      assertThrows(PersistenceException.class, () -> guard.raiseMark(session, token(6)));
      assertThrows(PersistenceException.class, session.getTransaction()::commit);
    }
    assertEquals(100, database.balance());
  }

  @Test
  void reloadsImmutableEntities() throws Exception {
    open("postgresql");
    session.find(BalanceView.class, 1L);
    database.deposit(token(5));
    guard.fenced(
        session,
        token(6),
        () -> account().balance = session.find(BalanceView.class, 1L).balance + 1);
    assertEquals(111, database.balance());
  }

  @ParameterizedTest
  @ValueSource(ints = {0, 1, 2})
  void reloadsProxiesAndLazyCollections(int loadedLevels) throws Exception {
    open("postgresql");
    database.execute("INSERT INTO entries VALUES (1, 1)");
    Account proxy = session.getReference(Account.class, 1L);
    if (loadedLevels > 0) {
      proxy.entries();
    }
    if (loadedLevels > 1) {
      assertEquals(1, proxy.entries().size());
    }
    database.deposit(token(5));
    database.execute("INSERT INTO entries VALUES (2, 1)");
    guard.fenced(
        session,
        token(6),
        () -> {
          assertEquals(2, proxy.entries().size());
          proxy.entries().removeIf(entry -> entry.id == 1);
          proxy.add(1);
        });
    assertEquals(111, database.balance());
    assertEquals(2, database.number("SELECT SUM(id) FROM entries"));
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void refusesUnsavedChangesAndForgetsThem(String driver) throws Exception {
    open(driver);
    List<Consumer<Account>> changes =
        List.of(
            account -> account.balance = 0,
            account -> account.entries.add(Entry.of(1, account)),
            session::remove);
    for (Consumer<Account> change : changes) {
      Account account = loadEarlier();
      session.beginTransaction();
      change.accept(account);
      assertThrows(TransactionMisuseException.class, () -> guard.raiseMark(session, token(5)));
      assertThrows(PersistenceException.class, session.getTransaction()::commit);
      session.beginTransaction().commit();
      assertEquals(100, database.balance());
      assertEquals(0, database.entries());
    }
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void flushesNewEntitiesOnlyAfterTheMark(String driver) throws Exception {
    open(driver);
    database.deposit(token(5));
    session.beginTransaction();
    session.persist(Entry.of(1, account()));
    statements.clear();
    assertThrows(StaleTokenException.class, () -> guard.raiseMark(session, token(4)));
    assertEquals(List.of(), statements);
    session.getTransaction().rollback();

    session.beginTransaction();
    session.persist(Entry.of(2, account()));
    guard.raiseMark(session, token(5));
    session.getTransaction().commit();
    assertEquals(2, database.number("SELECT SUM(id) FROM entries"));
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void changesUnderOneMarkSurviveAnotherMark(String driver) throws Exception {
    open(driver);
    guard.fenced(
        session,
        token(5),
        () -> {
          account().balance += 1;
          guard.fenced(session, token(5), () -> account().balance += 1);
          session.flush();
          account().balance += 1;
          guard.raiseMark(session, token("other", 5));
        });
    assertEquals(103, database.balance());
    FencedBlock<RuntimeException> unflushed =
        () -> {
          account().balance += 1;
          guard.raiseMark(session, token("other", 5));
        };
    guard.fenced(session, token(5), unflushed);
    assertEquals(104, database.balance());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void deletedRowFailsOnce(String driver) throws Exception {
    open(driver);
    loadEarlier();
    database.execute("DELETE FROM accounts");
    assertThrows(PersistenceException.class, () -> guard.fenced(session, token(5), () -> {}));
    assertNull(guard.fencedCall(session, token(5), this::account));
  }

  @Test
  void commitFailsAfterASwallowedErrorForADeletedRow() throws Exception {
    open("postgresql");
    loadEarlier();
    database.execute("DELETE FROM accounts");
    session.beginTransaction();
    session.persist(Entry.of(1, null));
    assertThrows(EntityNotFoundException.class, () -> guard.raiseMark(session, token(5)));
    assertThrows(PersistenceException.class, session.getTransaction()::commit);
    assertEquals(0, database.entries());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void blockCannotContinueInAnotherTransaction(String driver) throws Exception {
    open(driver);
    List<Runnable> endings =
        List.of(() -> session.getTransaction().commit(), () -> session.getTransaction().rollback());
    for (Runnable ending : endings) {
      FencedBlock<RuntimeException> block =
          () -> {
            ending.run();
            session.beginTransaction();
            account().balance = 0;
            session.getTransaction().commit();
          };
      assertThrows(TransactionMisuseException.class, () -> guard.fenced(session, token(5), block));
      assertEquals(100, database.balance());
    }
    guard.fenced(session, token(5), () -> account().balance += 1);
    assertEquals(101, database.balance());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void blockReportsEveryRollback(String driver) throws Exception {
    open(driver);
    assertThrows(
        TransactionMisuseException.class,
        () -> guard.fenced(session, token(5), () -> session.getTransaction().setRollbackOnly()));
    FencedBlock<IOException> failing =
        () -> {
          account().balance = 0;
          throw new IOException();
        };
    assertThrows(IOException.class, () -> guard.fenced(session, token(5), failing));
    session.beginTransaction().commit();
    assertEquals(100, database.balance());
    assertEquals(0, database.mark());
  }
}

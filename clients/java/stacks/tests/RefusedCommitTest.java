package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.FencingTokens;
import fencepost.guard.ForeignTokenException;
import fencepost.guard.JdbcGuard;
import fencepost.guard.MarksTable;
import fencepost.guard.StaleTokenException;
import fencepost.guard.TransactionMisuseException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** A program catches the refusal of JdbcGuard in its own transaction. The mark is 6. */
@Timeout(120)
class RefusedCommitTest {
  private final JdbcGuard guard = new JdbcGuard();
  private Database database;
  private Connection connection;

  /** The databases that can fail a commit. */
  static List<String> drivers() {
    return List.of(
        "postgresql",
        "postgresql&autosave=always",
        "postgresql&autosave=always&cleanupSavepoints=true&preferQueryMode=simple",
        "sqlite",
        "sqlite&foreign_keys=on",
        "sqlite&journal_mode=DELETE&transaction_mode=IMMEDIATE");
  }

  private void open(String driver) throws Exception {
    database = Database.create(driver);
    database.deposit(token(6));
    connection = database.connect();
    connection.setAutoCommit(false);
  }

  @AfterEach
  void close() throws SQLException {
    connection.close();
  }

  private void refuse(FencingTokens tokens) {
    var stale = assertThrows(StaleTokenException.class, () -> guard.raiseMark(connection, tokens));
    assertEquals(6, stale.required());
  }

  /** The guard refuses this token without a statement. */
  private void refuseIssuer() {
    var other = new JdbcGuard(new MarksTable().withIssuer("other"));
    assertThrows(ForeignTokenException.class, () -> other.raiseMark(connection, token(7)));
  }

  private void assertNextTransactionCommits() throws SQLException {
    long before = database.balance();
    guard.raiseMark(connection, token(6));
    Database.add(connection, 1);
    connection.commit();
    assertEquals(before + 1, database.balance());
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void commitFailsIfTheRefusalHasUndoneWrites(String driver) throws Exception {
    open(driver);
    List<Runnable> refusals =
        List.of(
            () -> refuse(token(5)),
            () -> refuse(FencingTokens.of(token("a", 5), token(5))),
            this::refuseIssuer,
            () ->
                assertThrows(
                    TransactionMisuseException.class,
                    () -> guard.fenced(connection, token(7), joined -> {})),
            () -> {
              refuse(token(5));
              refuseIssuer();
            },
            () -> {
              refuse(token(5));
              assertThrows(SQLException.class, () -> guard.raiseMark(connection, token(7)));
            });
    for (Runnable refusal : refusals) {
      long before = database.balance();
      guard.raiseMark(connection, token("a", 5));
      Database.add(connection, 1);
      refusal.run();
      assertThrows(SQLException.class, connection::commit);
      connection.rollback();
      assertEquals(before, database.balance());
      assertNextTransactionCommits();
    }
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void transactionWithoutWritesCommits(String driver) throws Exception {
    open(driver);
    for (boolean hasRead : new boolean[] {false, true}) {
      for (Runnable refusal :
          List.<Runnable>of(
              () -> refuse(token(5)),
              () -> refuse(FencingTokens.of(token("a", 5), token(5))),
              this::refuseIssuer)) {
        if (hasRead) {
          Database.execute(connection, "SELECT * FROM accounts");
        }
        refusal.run();
        connection.commit();
        assertNextTransactionCommits();
      }
    }
  }

  @ParameterizedTest
  @MethodSource("drivers")
  void laterWritesFailAndOtherHoldersNeedNotWait(String driver) throws Exception {
    open(driver);
    for (boolean hasWritten : new boolean[] {false, true}) {
      long before = database.balance();
      if (hasWritten) {
        Database.add(connection, 1);
      }
      refuse(token(5));
      database.deposit(token(6));
      for (String write :
          List.of(
              "UPDATE accounts SET balance = 0",
              "INSERT INTO entries VALUES (1, 1)",
              "DELETE FROM accounts")) {
        assertThrows(SQLException.class, () -> Database.execute(connection, write));
      }
      connection.rollback();
      assertEquals(before + 10, database.balance());
      assertNextTransactionCommits();
    }
  }

  @Test
  void refusalDoesNotWaitForAnotherSessionsChangeOfTheSchema() throws Exception {
    open("postgresql");
    try (Connection migration = database.connect()) {
      migration.setAutoCommit(false);
      Database.execute(migration, "REINDEX TABLE accounts; LOCK TABLE accounts");
      for (Runnable refusal : List.<Runnable>of(() -> refuse(token(5)), this::refuseIssuer)) {
        Database.execute(connection, "SET LOCAL lock_timeout = '1s'");
        refusal.run();
        connection.commit();
      }
    }
  }

  @Test
  void sqliteKeepsItsJournalModeAfterAnErrorHasEndedTheTransaction() throws Exception {
    open("sqlite&journal_mode=DELETE");
    String conflict = "INSERT OR ROLLBACK INTO accounts SELECT * FROM accounts";
    assertThrows(SQLException.class, () -> Database.execute(connection, conflict));
    guard.raiseMark(connection, token(6));
    try (var statement = connection.createStatement()) {
      assertEquals("delete", statement.executeQuery("PRAGMA journal_mode").getString(1));
    }
  }

  @Test
  void sqliteKeepsItsSettingForForeignKeys() throws Exception {
    open("sqlite");
    Database.add(connection, 1);
    refuse(token(5));
    connection.rollback();
    try (var statement = connection.createStatement()) {
      assertEquals(0, statement.executeQuery("PRAGMA foreign_keys").getInt(1));
    }
  }
}

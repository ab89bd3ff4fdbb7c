package fencepost.guard;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.h2.jdbcx.JdbcDataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The table of marks in H2, which applications use for their tests. */
@Timeout(120)
class H2MarksTest {
  private static final String CREATE = new MarksTable().createSql("h2");

  private final JdbcGuard guard = new JdbcGuard();
  private final JdbcDataSource source = new JdbcDataSource();
  private Connection connection;

  private void open(String options) throws SQLException {
    source.setURL("jdbc:h2:mem:" + UUID.randomUUID() + ";LOCK_TIMEOUT=100000" + options);
    connection = source.getConnection();
  }

  @AfterEach
  void close() throws SQLException {
    connection.close();
  }

  private static Sequencer token(long token, String issuer) {
    return new Sequencer(token, "r", Optional.of(issuer));
  }

  private void raise(long token, String issuer) throws SQLException {
    guard.fenced(source, token(token, issuer), c -> {});
  }

  @Test
  void judgesTokensInEachMode() throws SQLException, IOException {
    assertTrue(Files.readString(Path.of("../README.md")).contains(CREATE));
    for (String mode :
        new String[] {"", ";MODE=PostgreSQL;DATABASE_TO_LOWER=TRUE", ";MODE=MySQL"}) {
      open(mode);
      var missing = assertThrows(MissingTableException.class, () -> raise(5, "prod"));
      assertTrue(missing.getMessage().contains(CREATE), missing.getMessage());
      connection.createStatement().execute(CREATE);
      raise(5, "prod");
      assertThrows(ForeignTokenException.class, () -> raise(6, "PROD"));
      raise(Long.MAX_VALUE, "prod");
      raise(Long.MAX_VALUE, "prod");
      var stale = assertThrows(StaleTokenException.class, () -> raise(Long.MAX_VALUE - 1, "prod"));
      assertEquals(Long.MAX_VALUE, stale.required());
      connection.close();
    }
  }

  @Test
  void missingSchemaIsAMissingTable() throws SQLException {
    open("");
    var elsewhere = new JdbcGuard(new MarksTable("absent.marks"));
    assertThrows(
        MissingTableException.class, () -> elsewhere.fenced(source, token(5, "prod"), c -> {}));
  }

  @Test
  void waiterComparesWithTheCommittedMark() throws Exception {
    open("");
    connection.createStatement().execute(CREATE);
    raise(1, "prod");
    connection.setAutoCommit(false);
    guard.raiseMark(connection, token(6, "prod"));
    var late = new FutureTask<>(() -> guard.fencedCall(source, token(5, "prod"), c -> "admitted"));
    var thread = new Thread(late);
    thread.start();
    while (thread.isAlive() && thread.getState() != Thread.State.TIMED_WAITING) {
      Thread.sleep(5);
    }
    connection.commit();
    assertInstanceOf(
        StaleTokenException.class, assertThrows(ExecutionException.class, late::get).getCause());
  }
}

package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;

/**
 * The table with each resource's mark, its highest token. {@link JdbcGuard}, {@link JpaGuard} and
 * {@link SpringGuard} raise marks in it. Instances are immutable.
 */
public final class MarksTable {
  /** All languages lock marks in this order. String.compareTo would compare UTF-16 units. */
  private static final Comparator<Sequencer> ORDER =
      Comparator.comparing(token -> token.resource().getBytes(UTF_8), Arrays::compareUnsigned);

  private final String name;
  private final Optional<String> issuer;

  /** Uses the table {@code fencing_marks}. The first token of each resource decides its issuer. */
  public MarksTable() {
    this("fencing_marks");
  }

  /** Uses {@code table} or {@code schema.table}. The name is quoted, so its case matters. */
  public MarksTable(String table) {
    this(GuardedTable.checkTable(table), Optional.empty());
  }

  private MarksTable(String name, Optional<String> issuer) {
    this.name = name;
    this.issuer = issuer;
  }

  /** Returns a table that refuses other issuers, and assumes this one for a token without one. */
  public MarksTable withIssuer(String issuer) {
    return new MarksTable(name, Optional.of(Names.check("issuer", issuer, Names.ISSUER_CHARS_MAX)));
  }

  /**
   * Returns the statement that creates the table.
   *
   * @param dialect {@code postgres}, {@code mysql}, {@code mariadb}, {@code sqlite} or {@code h2}
   */
  public String createSql(String dialect) {
    return MarksDialect.named(dialect).createSql(name);
  }

  @Override
  public String toString() {
    return "MarksTable[table=" + name + ", issuer=" + issuer.orElse("(any)") + "]";
  }

  /** Returns the tokens in the order of their marks, each with an issuer. */
  List<Sequencer> prepare(FencingTokens tokens) {
    var prepared = new ArrayList<Sequencer>();
    for (Sequencer token : required("tokens", required("tokens", tokens).sequencers())) {
      Optional<String> presented = required("tokens", token).issuer().or(() -> issuer);
      if (presented.isEmpty()) {
        throw new InvalidArgumentException(
            "issuer", "is missing: name it in the token, or in MarksTable.withIssuer");
      }
      prepared.add(new Sequencer(token.token(), token.resource(), presented));
    }
    if (prepared.isEmpty()) {
      throw new InvalidArgumentException("tokens", "must not be empty");
    }
    for (Sequencer token : prepared) {
      if (issuer.isPresent() && !issuer.equals(token.issuer())) {
        throw new ForeignTokenException(
            token.issuer().orElseThrow(), issuer.get(), RefusedResource.of(token, prepared));
      }
    }
    prepared.sort(ORDER);
    return prepared;
  }

  /** Returns values that identify the marks of these tokens within a database. */
  List<String> keys(List<Sequencer> prepared) {
    return prepared.stream().map(token -> name + " " + token.resource()).toList();
  }

  /** Returns a record for one call of {@link #raise} in a transaction that the program commits. */
  EarlierWrites earlierWrites() {
    return new EarlierWrites(name);
  }

  /**
   * Locks and raises the marks. After any exception, the caller must keep the transaction from
   * committing.
   *
   * @param timeoutSeconds the limit of each statement, if it is positive
   */
  void raise(
      Connection connection, List<Sequencer> prepared, int timeoutSeconds, EarlierWrites writes)
      throws SQLException {
    MarksDialect dialect = MarksDialect.of(connection);
    if (connection.getAutoCommit()) {
      throw new TransactionMisuseException(
          "the connection is in auto-commit mode, so the mark would protect nothing: begin a"
              + " transaction, or call fenced");
    }
    // The driver's URL has all its options in this form, however they were set.
    if (dialect.isMySql()
        && String.valueOf(connection.getMetaData().getURL()).contains("transactionReplay=true")) {
      throw new TransactionMisuseException(
          "turn off transactionReplay in MariaDB's driver: after a reconnect, it repeats the writes"
              + " of a fenced transaction even if its token is now stale");
    }
    writes.lookBeforeRaise(connection, dialect);
    try {
      new MarkStatements(connection, dialect, name, timeoutSeconds, writes).raise(prepared);
    } catch (SQLException e) {
      if (dialect.isMissingTable(e)) {
        throw new MissingTableException(name, dialect.migration(name), e);
      }
      if (dialect.isOldSnapshot(e)) {
        throw new OldSnapshotException(RefusedResource.UNKNOWN, e);
      }
      throw e;
    }
    MyBatisSessions.clearCaches();
  }
}

package fencepost.guard;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.ToLongFunction;

/**
 * Raises marks in MySQL and MariaDB, many with each statement.
 *
 * <p>Names are hexadecimal literals. They need no escapes and have no character set, and statements
 * of many lengths fill no cache of prepared ones. All writes are INSERTs, which lock exactly the
 * listed rows, in their order. MySQL deprecates VALUES(), but MariaDB has nothing else, and JDBC
 * drivers neither fetch nor throw this warning.
 */
record MySqlMarks(Connection connection, String quotedTable, int timeoutSeconds) {
  private static final String ADMITS = "issuer = VALUES(issuer) AND token <= VALUES(token)";
  private static final String ADMITS_SNAPSHOT = ADMITS + " AND admissions = VALUES(admissions)";

  /** The admissions of a mark that the snapshot lacks. No row has this number. */
  private static final long UNSEEN = Long.MAX_VALUE;

  /** Returns the first token that is refused. No batch has a resource twice. */
  Optional<Sequencer> raise(List<List<Sequencer>> batches, boolean justBegun) throws SQLException {
    if (justBegun && batches.size() == 1 && raiseWithoutSnapshot(batches.get(0))) {
      return Optional.empty();
    }
    // The first read takes the snapshot. It would grow old during the wait for a later mark.
    for (List<Sequencer> batch : batches) {
      insert(batch, token -> "0, 0", "resource = resource");
    }
    for (List<Sequencer> batch : batches) {
      Optional<Sequencer> refused = raiseLocked(batch);
      if (refused.isPresent()) {
        return refused;
      }
    }
    return Optional.empty();
  }

  /** This would not notice an old snapshot, and does not say which token is refused. */
  private boolean raiseWithoutSnapshot(List<Sequencer> batch) throws SQLException {
    // A new mark needs the second statement, because a required fence notes only updates.
    return raiseAll(batch, ADMITS, token -> 0) || raiseAll(batch, ADMITS, token -> 0);
  }

  /** Also refuses a token if its mark has admitted another transaction since the snapshot. */
  private Optional<Sequencer> raiseLocked(List<Sequencer> batch) throws SQLException {
    ToLongFunction<Sequencer> before = readAdmissions(batch);
    if (raiseAll(batch, ADMITS_SNAPSHOT, before)) {
      return Optional.empty();
    }
    // The marks are locked, so only this transaction's writes can change what it reads.
    ToLongFunction<Sequencer> after = readAdmissions(batch);
    return batch.stream()
        .filter(token -> after.applyAsLong(token) - before.applyAsLong(token) != 1)
        .findFirst();
  }

  /**
   * Returns whether every mark was raised. A changed row counts 2, and a new or unchanged one at
   * most 1, so no other outcome reaches twice the number of marks.
   */
  private boolean raiseAll(
      List<Sequencer> batch, String condition, ToLongFunction<Sequencer> admissions)
      throws SQLException {
    String update =
        "token = IF(%1$s, VALUES(token), token), admissions = admissions + (%1$s)"
            .formatted(condition);
    int count =
        insert(batch, token -> token.token() + ", " + admissions.applyAsLong(token), update);
    return count == 2 * batch.size();
  }

  /** The function returns the token and the admissions of a row. */
  private int insert(List<Sequencer> batch, Function<Sequencer, String> numbers, String update)
      throws SQLException {
    String rows =
        batch.stream()
            .map(token -> "(" + names(token) + ", " + numbers.apply(token) + ")")
            .collect(joining(", "));
    try (Statement statement = connection.createStatement()) {
      return limit(statement)
          .executeUpdate(
              "INSERT INTO %s (resource, issuer, token, admissions) VALUES %s ON DUPLICATE KEY UPDATE %s"
                  .formatted(quotedTable, rows, update));
    }
  }

  private ToLongFunction<Sequencer> readAdmissions(List<Sequencer> batch) throws SQLException {
    String keys = batch.stream().map(token -> literal(token.resource())).collect(joining(", "));
    // At SERIALIZABLE, this read takes locks, so it must not scan.
    String sql =
        "SELECT HEX(resource), admissions FROM %s FORCE INDEX (PRIMARY) WHERE resource IN (%s)"
            .formatted(quotedTable, keys);
    Map<String, Long> admissions = new HashMap<>();
    try (Statement statement = connection.createStatement()) {
      ResultSet row = limit(statement).executeQuery(sql);
      while (row.next()) {
        admissions.put(row.getString(1), row.getLong(2));
      }
    }
    return token -> admissions.getOrDefault(hex(token.resource()), UNSEEN);
  }

  private Statement limit(Statement statement) throws SQLException {
    if (timeoutSeconds > 0) {
      statement.setQueryTimeout(timeoutSeconds);
    }
    return statement;
  }

  private static String names(Sequencer token) {
    return literal(token.resource()) + ", " + literal(token.issuer().orElseThrow());
  }

  private static String literal(String name) {
    return "X'" + hex(name) + "'";
  }

  private static String hex(String name) {
    return HexFormat.of().withUpperCase().formatHex(name.getBytes(UTF_8));
  }
}

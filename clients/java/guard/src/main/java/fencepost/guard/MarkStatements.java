package fencepost.guard;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Runs the statements of "A table of marks" in docs/reference/sql.md, and judges their results. */
record MarkStatements(
    Connection connection,
    MarksDialect dialect,
    String table,
    int timeoutSeconds,
    EarlierWrites writes) {
  private static final String INSERT = "INSERT INTO {table} AS mark (resource, issuer, token)";
  private static final String ON_CONFLICT =
      " ON CONFLICT (resource) DO UPDATE SET token = CASE"
          + " WHEN mark.issuer = excluded.issuer AND mark.token <= excluded.token"
          + " THEN excluded.token ELSE %s END";

  /** The failing cast reports the mark, because the transaction then answers no query. */
  private static final String POSTGRES_ON_CONFLICT =
      ON_CONFLICT.formatted(
          "CAST(concat_ws(' ', 'fencepost refuses:', mark.token,"
              + " encode(convert_to(mark.issuer, 'UTF8'), 'hex'),"
              + " encode(convert_to(excluded.resource, 'UTF8'), 'hex'){wrote}) AS BIGINT)");

  private static final Pattern POSTGRES_REFUSAL =
      Pattern.compile("fencepost refuses: (\\d+) ([0-9a-f]*) ([0-9a-f]+)( [tf])?");

  private static final String POSTGRES_UPSERT = INSERT + " VALUES (?, ?, ?)" + POSTGRES_ON_CONFLICT;
  private static final String POSTGRES_UPSERT_ALL =
      INSERT
          + " SELECT resource, issuer, token"
          + " FROM unnest(CAST(? AS text[]), CAST(? AS text[]), CAST(? AS bigint[]))"
          + " WITH ORDINALITY AS presented (resource, issuer, token, place) ORDER BY place"
          + POSTGRES_ON_CONFLICT
          + " RETURNING resource";
  private static final String SQLITE_UPSERT =
      INSERT
          + " VALUES (?, ?, ?)"
          + ON_CONFLICT.formatted("json_extract('{}', 'fencepost refuses: ' || mark.token)");
  private static final String H2_UPSERT =
      "MERGE INTO {table} mark USING (VALUES (CAST(? AS VARCHAR), CAST(? AS VARCHAR),"
          + " CAST(? AS BIGINT))) presented (resource, issuer, token)"
          + " ON mark.resource = presented.resource"
          + " WHEN MATCHED THEN UPDATE SET token = CASE"
          + " WHEN mark.issuer = presented.issuer AND mark.token <= presented.token"
          + " THEN presented.token ELSE CAST('fencepost refuses: ' || mark.token AS BIGINT) END"
          + " WHEN NOT MATCHED THEN INSERT (resource, issuer, token)"
          + " VALUES (presented.resource, presented.issuer, presented.token)";
  private static final String READ = "SELECT issuer, token FROM {table} WHERE resource = ?";

  void raise(List<Sequencer> tokens) throws SQLException {
    List<List<Sequencer>> batches = split(tokens);
    Optional<Sequencer> refused =
        dialect.isMySql()
            ? new MySqlMarks(connection, dialect.quoted(table), timeoutSeconds).raise(batches)
            : upsertEach(batches, tokens);
    if (refused.isPresent()) {
      explainRefusal(refused.get(), RefusedResource.of(refused.get(), tokens));
    }
  }

  /** Splits sorted tokens into those of each statement, which can raise a mark only once. */
  private List<List<Sequencer>> split(List<Sequencer> tokens) {
    var batches = new ArrayList<List<Sequencer>>();
    Sequencer previous = null;
    for (Sequencer token : tokens) {
      if (token.equals(previous)) {
        continue;
      }
      if (previous == null
          || previous.resource().equals(token.resource())
          || batches.getLast().size() == dialect.marksPerStatement()) {
        batches.add(new ArrayList<>());
      }
      batches.getLast().add(token);
      previous = token;
    }
    return batches;
  }

  /** Returns the first token whose mark is not raised, unless PostgreSQL's error says why. */
  private Optional<Sequencer> upsertEach(List<List<Sequencer>> batches, List<Sequencer> all)
      throws SQLException {
    for (List<Sequencer> batch : batches) {
      try {
        // A trigger or a policy can skip a row without an error.
        if (batch.size() > 1) {
          Set<String> raised = upsertAll(batch);
          if (raised.size() != batch.size()) {
            return batch.stream().filter(token -> !raised.contains(token.resource())).findFirst();
          }
        } else if (!upsert(batch.get(0))) {
          return Optional.of(batch.get(0));
        }
      } catch (SQLException e) {
        if (dialect.isRefusal(e)) {
          return Optional.of(batch.get(0));
        }
        throwIfPostgresRefusal(e, batch, all);
        throw e;
      }
    }
    return Optional.empty();
  }

  private void throwIfPostgresRefusal(
      SQLException error, List<Sequencer> batch, List<Sequencer> all) {
    Matcher refusal = POSTGRES_REFUSAL.matcher(String.valueOf(error.getMessage()));
    if (!"22P02".equals(error.getSQLState()) || !refusal.find()) {
      return;
    }
    if (refusal.group(4) != null) {
      writes.reported(refusal.group(4).equals(" t"));
    }
    String resource = fromHex(refusal.group(3));
    Sequencer token =
        batch.stream()
            .filter(presented -> presented.resource().equals(resource))
            .findFirst()
            .orElse(batch.get(0));
    long mark = Long.parseLong(refusal.group(1));
    compare(token, fromHex(refusal.group(2)), mark, RefusedResource.of(token, all));
  }

  private static String fromHex(String hex) {
    return new String(HexFormat.of().parseHex(hex), UTF_8);
  }

  /** Returns the resources whose marks PostgreSQL has raised. */
  private Set<String> upsertAll(List<Sequencer> batch) throws SQLException {
    String[] resources = batch.stream().map(Sequencer::resource).toArray(String[]::new);
    String[] issuers = batch.stream().map(MarkStatements::issuer).toArray(String[]::new);
    Long[] numbers = batch.stream().map(Sequencer::token).toArray(Long[]::new);
    try (PreparedStatement statement = prepare(POSTGRES_UPSERT_ALL)) {
      statement.setArray(1, connection.createArrayOf("text", resources));
      statement.setArray(2, connection.createArrayOf("text", issuers));
      statement.setArray(3, connection.createArrayOf("int8", numbers));
      var raised = new HashSet<String>();
      ResultSet row = bind(statement).executeQuery();
      while (row.next()) {
        raised.add(row.getString(1));
      }
      return raised;
    }
  }

  private boolean upsert(Sequencer token) throws SQLException {
    String sql =
        switch (dialect) {
          case H2 -> H2_UPSERT;
          case SQLITE -> SQLITE_UPSERT;
          default -> POSTGRES_UPSERT;
        };
    try (PreparedStatement statement = prepare(sql)) {
      return bind(statement, token.resource(), issuer(token), token.token()).executeUpdate() > 0;
    }
  }

  /** Always throws. */
  private void explainRefusal(Sequencer token, RefusedResource refused) throws SQLException {
    try (PreparedStatement select = prepare(dialect.isMySql() ? READ + " FOR UPDATE" : READ)) {
      ResultSet row = bind(select, token.resource()).executeQuery();
      if (row.next()) {
        String issuer = dialect.isMySql() ? new String(row.getBytes(1), UTF_8) : row.getString(1);
        compare(token, issuer, row.getLong(2), refused);
        if (dialect.isMySql()) {
          throw new OldSnapshotException(refused, null);
        }
      }
    }
    throw new SQLException(
        "the mark in "
            + table
            + " was not raised: look for a trigger or a policy that prevents it");
  }

  /** Throws if the mark refuses the token. */
  private static void compare(Sequencer token, String issuer, long mark, RefusedResource refused) {
    if (!issuer(token).equals(issuer)) {
      throw new ForeignTokenException(issuer(token), issuer, refused);
    }
    if (mark > token.token()) {
      throw new StaleTokenException(token.token(), mark, refused);
    }
  }

  private static String issuer(Sequencer token) {
    return token.issuer().orElseThrow();
  }

  private PreparedStatement prepare(String sql) throws SQLException {
    return connection.prepareStatement(
        sql.replace("{table}", dialect.quoted(table))
            .replace("{wrote}", writes.postgresArgument()));
  }

  private PreparedStatement bind(PreparedStatement statement, Object... values)
      throws SQLException {
    if (timeoutSeconds > 0) {
      statement.setQueryTimeout(timeoutSeconds);
    }
    for (int i = 0; i < values.length; i++) {
      if (values[i] instanceof Long number) {
        statement.setLong(i + 1, number);
      } else if (dialect.isMySql()) {
        // A text would be stored in the connection's character set.
        statement.setBytes(i + 1, ((String) values[i]).getBytes(UTF_8));
      } else {
        statement.setString(i + 1, (String) values[i]);
      }
    }
    return statement;
  }
}

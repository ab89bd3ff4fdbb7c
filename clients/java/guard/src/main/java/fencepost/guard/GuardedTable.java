package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * A table in which each row stores the highest token that has written it, and refuses lower ones.
 *
 * <p>Names consist of ASCII letters, digits and underscores. They are quoted, so their case
 * matters. Instances are immutable.
 */
public final class GuardedTable {
  /** PostgreSQL truncates longer names, so that two could become one. */
  private static final String NAME = "[A-Za-z_][A-Za-z0-9_]{0,62}";

  private static final Pattern COLUMN = Pattern.compile(NAME);
  private static final Pattern TABLE = Pattern.compile(NAME + "(\\." + NAME + ")?");

  private final String table;
  private final String tokenColumn;

  /** Guards {@code table} or {@code schema.table} with its BIGINT column {@code fencing_token}. */
  public GuardedTable(String table) {
    this(table, "fencing_token");
  }

  /** Guards a table whose token column has another name. */
  public GuardedTable(String table, String tokenColumn) {
    this.table = checkName("table", table, TABLE);
    this.tokenColumn = checkName("tokenColumn", tokenColumn, COLUMN);
  }

  /**
   * Compares the token and updates one row, in one statement. An equal token may write again, and a
   * row whose token is NULL admits any. This method neither commits nor rolls back.
   *
   * @param key the values of a unique key, by column
   * @param values the new values, by column; if empty, only the token is stored. Null and an empty
   *     {@link Optional}, which {@code Map.of} accepts, are SQL NULL.
   * @throws StaleTokenException if a higher token has written the row
   * @throws RowNotFoundException if the row does not exist
   */
  public void update(Connection connection, long token, Map<String, ?> key, Map<String, ?> values)
      throws SQLException {
    checkArguments(token, key, values);
    Dialect dialect = Dialect.of(required("connection", connection));
    var assignments = new LinkedHashMap<String, Object>(values);
    assignments.put(tokenColumn, token);
    String sql =
        "UPDATE %1$s SET %2$s WHERE %3$s AND (%4$s IS NULL OR %4$s <= ?)"
            .formatted(
                dialect.quoted(table),
                equations(dialect, assignments, ", "),
                equations(dialect, key, " AND "),
                dialect.quoted(tokenColumn));
    var parameters = new ArrayList<>(assignments.values());
    parameters.addAll(key.values());
    parameters.add(token);

    long mark = 0;
    // The second attempt finds a row that was inserted between the UPDATE and the SELECT.
    for (int attempt = 0; attempt < 2; attempt++) {
      if (changesRow(connection, sql, parameters)) {
        return;
      }
      mark = readMark(connection, dialect, key);
      if (mark > token) {
        throw new StaleTokenException(token, mark);
      }
    }
    // MySQL may count only changed rows, and a repeated write changes nothing.
    if (!dialect.isMySql() || mark != token) {
      throw new SQLException(
          "the update of "
              + table
              + " had no effect: look for a trigger or a policy that suppresses it");
    }
  }

  private boolean changesRow(Connection connection, String sql, List<Object> parameters)
      throws SQLException {
    try (PreparedStatement update = connection.prepareStatement(sql)) {
      bind(update, parameters);
      int rows = update.executeUpdate();
      if (rows > 1) {
        throw new SQLException(
            "the key is not unique: " + rows + " rows of " + table + " were updated");
      }
      return rows == 1;
    }
  }

  private long readMark(Connection connection, Dialect dialect, Map<String, ?> key)
      throws SQLException {
    // In MySQL, a plain SELECT reads the snapshot, but the UPDATE compared with the newest row.
    String sql =
        "SELECT %s FROM %s WHERE %s%s"
            .formatted(
                dialect.quoted(tokenColumn),
                dialect.quoted(table),
                equations(dialect, key, " AND "),
                dialect.isMySql() ? " FOR UPDATE" : "");
    try (PreparedStatement select = connection.prepareStatement(sql)) {
      bind(select, key.values());
      try (ResultSet row = select.executeQuery()) {
        if (!row.next()) {
          throw new RowNotFoundException(table);
        }
        return row.getLong(1);
      }
    }
  }

  private void checkArguments(long token, Map<String, ?> key, Map<String, ?> values) {
    if (token < 1) {
      throw Sequencer.invalidToken("token");
    }
    if (key == null
        || key.isEmpty()
        || key.values().stream().map(GuardedTable::unwrap).anyMatch(Objects::isNull)) {
      throw new InvalidArgumentException("key", "must have at least one column, and no null");
    }
    if (values == null) {
      throw new InvalidArgumentException(
          "values", "must not be null: pass Map.of() to store only the token");
    }
    key.keySet().forEach(column -> checkColumn("key", column));
    values.keySet().forEach(column -> checkColumn("values", column));
  }

  private void checkColumn(String field, String column) {
    if (checkName(field, column, COLUMN).equalsIgnoreCase(tokenColumn)) {
      throw new InvalidArgumentException(field, "must not contain the token column " + tokenColumn);
    }
  }

  private static String checkName(String field, String name, Pattern pattern) {
    if (name == null || !pattern.matcher(name).matches()) {
      throw new InvalidArgumentException(
          field,
          "needs names of 1 to 63 ASCII letters, digits and underscores, with no digit first");
    }
    return name;
  }

  private static String equations(Dialect dialect, Map<String, ?> columns, String separator) {
    return columns.keySet().stream()
        .map(column -> dialect.quoted(column) + " = ?")
        .collect(Collectors.joining(separator));
  }

  private static void bind(PreparedStatement statement, Collection<?> values) throws SQLException {
    int index = 1;
    for (Object value : values) {
      statement.setObject(index++, unwrap(value));
    }
  }

  private static Object unwrap(Object value) {
    return value instanceof Optional<?> optional ? optional.orElse(null) : value;
  }
}

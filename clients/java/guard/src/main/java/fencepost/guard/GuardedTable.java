package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/**
 * A table in which each row stores the highest token that has written it, and refuses lower ones.
 * {@code fencepost guard sql --table TABLE --add-column} prints the SQL for its column and
 * triggers.
 *
 * <p>Names consist of ASCII letters, digits and underscores. They are quoted, so their case
 * matters. Instances are safe to share, and in MySQL a shared one checks the triggers only once.
 */
public final class GuardedTable {
  /** PostgreSQL truncates longer names, so that two could become one. */
  private static final String NAME = "[A-Za-z_][A-Za-z0-9_]{0,62}";

  private static final Pattern COLUMN = Pattern.compile(NAME);
  private static final Pattern TABLE = Pattern.compile(NAME + "(\\." + NAME + ")?");

  private final String table;
  private final String tokenColumn;
  private final boolean isUnmapped;

  /** The databases of MySQL that have passed the check of the triggers, which is slow there. */
  private final Set<List<String>> checkedDatabases = ConcurrentHashMap.newKeySet();

  /** Guards {@code table} or {@code schema.table} with its BIGINT column {@code fencing_token}. */
  public GuardedTable(String table) {
    this(table, "fencing_token");
  }

  /** Guards a table whose token column has another name. */
  public GuardedTable(String table, String tokenColumn) {
    this(table, tokenColumn, false);
  }

  private GuardedTable(String table, String tokenColumn, boolean isUnmapped) {
    this.table = checkTable(table);
    this.tokenColumn = checkName("tokenColumn", tokenColumn, COLUMN);
    this.isUnmapped = isUnmapped;
  }

  /**
   * Declares that no ORM maps the token column, and so none writes an old token back. Otherwise the
   * table must have the triggers, which {@link #update} checks. MySQL may hide them.
   */
  public GuardedTable withUnmappedColumn() {
    return new GuardedTable(table, tokenColumn, true);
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
   * @throws SQLException also if several rows have the key, the token column cannot store the token
   *     exactly, or the triggers are missing. Nothing is written then, unless the message asks you
   *     to roll back.
   */
  public void update(Connection connection, long token, Map<String, ?> key, Map<String, ?> values)
      throws SQLException {
    checkArguments(token, key, values);
    var dialect = new Dialect(required("connection", connection), table, tokenColumn);
    String column = dialect.quoted(tokenColumn);
    var assignments = new ArrayList<String>();
    var parameters = new ArrayList<Object>();
    values.forEach((name, value) -> {
      assignments.add(dialect.quoted(name) + " = ?");
      parameters.add(value);
    });
    assignments.add(column + " = " + dialect.token());
    parameters.add(token);
    parameters.addAll(key.values());
    parameters.add(token);
    String hasKey =
        key.keySet().stream()
            .map(name -> dialect.quoted(name) + " = ?")
            .collect(Collectors.joining(" AND "));
    String rows = "FROM " + dialect.quoted(table) + " WHERE " + hasKey + dialect.lock();
    String sql =
        "UPDATE %s SET %s WHERE %s AND (%s IS NULL OR %s <= %s)"
            .formatted(
                dialect.quoted(table),
                String.join(", ", assignments),
                hasKey,
                column,
                dialect.markAsNumber(),
                dialect.token());
    String checks = " AND " + dialect.token() + " <= " + dialect.limit();
    var triggers = new ColumnTriggers(dialect, table, tokenColumn);
    boolean needsTriggers = !isUnmapped && dialect.hasTriggers();
    if (needsTriggers && !dialect.isMySql()) {
      checks += " AND " + triggers.condition();
    }
    List<String> database = needsTriggers && dialect.isMySql() ? identify(connection) : null;
    if (database != null) {
      needsTriggers = !checkedDatabases.contains(database);
      // The first UPDATE then writes nothing, and the check follows the read that locks the row.
      checks += needsTriggers ? " AND FALSE" : "";
    }
    var withChecks = new ArrayList<>(parameters);
    withChecks.add(token);
    if (!dialect.countsAfterwards()) {
      // MySQL lets an UPDATE read its own table only through a derived table.
      checks +=
          " AND (SELECT n FROM (SELECT %s AS n %s) counted) = 1".formatted(dialect.count(), rows);
      withChecks.addAll(key.values());
    }

    long mark = 0;
    // The second UPDATE runs if the reads have made the checks, and the row admits the token. The
    // row may be new, the token above a lower bound of the limit, or the triggers behind a view.
    for (boolean isFirst : new boolean[] {true, false}) {
      int count = 0;
      try (PreparedStatement update = connection.prepareStatement(isFirst ? sql + checks : sql)) {
        bind(update, isFirst ? withChecks : parameters);
        count = update.executeUpdate();
      } catch (SQLException e) {
        if (!isFirst || !dialect.isNamedTwice(e)) {
          throw e;
        }
      }
      if (count > 0 && dialect.countsAfterwards()) {
        checkWasUnique(connection, rows, key);
      }
      if (count == 1) {
        return;
      }
      String select = "SELECT COUNT(*), " + dialect.limitAndMark() + " " + rows;
      mark = admittingMark(connection, dialect, select, key, token);
      if (count != 0) {
        throw new SQLException(
            "the driver reports no usable row count (%s), so %s may have been updated: roll back"
                .formatted(count, table));
      }
      if (isFirst && needsTriggers) {
        triggers.check(connection, new TreeSet<>(key.keySet()));
        if (database != null) {
          checkedDatabases.add(database);
        }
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

  /** One instance may serve several databases, as with one for each tenant. */
  private static List<String> identify(Connection connection) throws SQLException {
    return Arrays.asList(connection.getMetaData().getURL(), connection.getCatalog());
  }

  private void checkWasUnique(Connection connection, String rows, Map<String, ?> key)
      throws SQLException {
    try (PreparedStatement select = connection.prepareStatement("SELECT COUNT(*) " + rows)) {
      bind(select, key.values());
      try (ResultSet row = select.executeQuery()) {
        row.next();
        long count = row.getLong(1);
        if (count > 1) {
          throw new SQLException(
              "the key is not unique: %s rows of %s have it, and some were updated: roll back"
                  .formatted(count, table));
        }
      }
    }
  }

  /** Returns the row's mark if it admits the token. Otherwise throws the reason. */
  private long admittingMark(
      Connection connection, Dialect dialect, String sql, Map<String, ?> key, long token)
      throws SQLException {
    long rows;
    long limit;
    String stored;
    try (PreparedStatement select = connection.prepareStatement(sql)) {
      bind(select, key.values());
      try (ResultSet row = select.executeQuery()) {
        row.next();
        rows = row.getLong(1);
        limit = row.getLong(2);
        stored = row.getString(3);
      }
    }
    if (token > limit) {
      checkLimit(dialect.trueLimit(connection, limit), token);
    }
    if (rows == 0) {
      throw new RowNotFoundException(table);
    }
    if (rows > 1) {
      throw new SQLException("the key is not unique: " + rows + " rows of " + table + " have it");
    }
    long mark = parseMark(stored);
    if (mark > token) {
      throw new StaleTokenException(token, mark);
    }
    return mark;
  }

  private void checkLimit(long limit, long token) throws SQLException {
    if (limit <= 0) {
      throw unfitColumn("does not have an integer type: declare it BIGINT");
    }
    if (token > limit) {
      throw unfitColumn(
          "stores tokens exactly only up to " + limit + ", not " + token + ": declare it BIGINT");
    }
  }

  private long parseMark(String stored) throws SQLException {
    try {
      // A fraction above the token must not pass for a repeated write.
      BigDecimal mark = stored == null ? BigDecimal.ZERO : new BigDecimal(stored);
      return mark.setScale(0, RoundingMode.CEILING).longValueExact();
    } catch (NumberFormatException | ArithmeticException e) {
      throw unfitColumn("holds %.80s, which is not a token".formatted(stored));
    }
  }

  private SQLException unfitColumn(String reason) {
    return new SQLException("the token column " + tokenColumn + " of " + table + " " + reason);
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

  static String checkTable(String table) {
    return checkName("table", table, TABLE);
  }

  private static String checkName(String field, String name, Pattern pattern) {
    if (name == null || !pattern.matcher(name).matches()) {
      throw new InvalidArgumentException(
          field,
          "needs names of 1 to 63 ASCII letters, digits and underscores, with no digit first");
    }
    return name;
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

package fencepost.guard;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.ResultSetMetaData;
import java.sql.SQLException;
import java.sql.SQLFeatureNotSupportedException;
import java.sql.Types;
import java.util.Locale;
import java.util.Set;

/**
 * The SQL for one token column that differs between databases.
 *
 * <p>A column's <em>limit</em> is the largest token that it stores and compares exactly, or 0 if it
 * is not a number. The UPDATE itself computes the limit, so that the check needs no round trip and
 * no cache. In the templates, {mark} is the token column or its MAX.
 */
final class Dialect {
  private static final long ALL = Long.MAX_VALUE;
  private static final long DOUBLE = (1L << 53) - 1;
  private static final long FLOAT = (1L << 24) - 1;

  /** COALESCE resolves a domain to its base type. */
  private static final String POSTGRESQL_LIMIT =
      """
      CASE CAST(pg_typeof(COALESCE({mark}, NULL)) AS TEXT)
      WHEN 'bigint' THEN %1$s WHEN 'numeric' THEN %1$s
      WHEN 'integer' THEN 2147483647 WHEN 'smallint' THEN 32767
      WHEN 'double precision' THEN %2$s WHEN 'real' THEN %3$s ELSE 0 END
      """
          .formatted(ALL, DOUBLE, FLOAT);

  /**
   * Without strict mode, a column's largest value may be a higher token that was clamped. This is
   * no subquery: under LOCK TABLES, it would crash MySQL 8.4.2 in a locking read.
   */
  private static final String MYSQL_CATALOG =
      """
      SELECT MIN(CASE
      WHEN data_type = 'bigint' OR numeric_precision - numeric_scale > 18 AND data_type = 'decimal'
      THEN %1$s
      WHEN data_type IN ('tinyint', 'smallint', 'mediumint', 'int')
      THEN (1 << 8 * FIELD(data_type, 'tinyint', 'smallint', 'mediumint', 'int')
        - (LOCATE('unsigned', column_type) = 0)) - 2
      WHEN data_type = 'decimal'
      THEN CAST(RPAD('1', numeric_precision - numeric_scale + 1, '0') AS SIGNED) - 2
      WHEN column_type = 'double' THEN %2$s WHEN column_type = 'float' THEN %3$s ELSE 0 END)
      FROM information_schema.columns
      WHERE table_schema = {schema} AND table_name = {table} AND column_name = {column}
      """
          .formatted(ALL, DOUBLE, FLOAT);

  /**
   * A lower bound. Texts and floats compute as doubles, in which the first two numbers are equal.
   * Strict mode refuses what does not fit. Otherwise a column has room for all numbers with as many
   * bits and as many digits as its mark.
   */
  private static final String MYSQL_LIMIT =
      """
      IF(COALESCE({mark}, 0) * 0 + %1$s = %2$s, 0, IF(LOCATE('STRICT_', @@sql_mode), %1$s,
      LEAST(~0 >> 64 - LENGTH(BIN(GREATEST(COALESCE({mark}, 0), 3))),
        CAST(REPEAT('9', LENGTH(FLOOR(GREATEST(COALESCE({mark}, 0), 3)))) AS UNSIGNED), %1$s) - 1))
      """
          .formatted(ALL, ALL - 1);

  /** A lower bound. A column that would convert a token would have converted its mark, too. */
  private static final String SQLITE_LIMIT =
      "CASE typeof({mark}) WHEN 'integer' THEN %s WHEN 'real' THEN %s ELSE 0 END"
          .formatted(ALL, DOUBLE);

  /**
   * The rules for a column's affinity: https://sqlite.org/datatype3.html, section 3.1. Without a
   * schema, the pragma locks all attached databases, so that search comes last.
   */
  private static final String SQLITE_CATALOG =
      """
      SELECT (SELECT CASE WHEN instr(t, 'INT') THEN %1$s
      WHEN instr(t, 'CHAR') OR instr(t, 'CLOB') OR instr(t, 'TEXT') THEN 0
      WHEN instr(t, 'REAL') OR instr(t, 'FLOA') OR instr(t, 'DOUB') THEN %2$s ELSE %1$s END
      FROM (SELECT upper(type) AS t FROM (VALUES ('temp'), ('main'), (NULL))
        CROSS JOIN pragma_table_info({table}, COALESCE({schema}, column1))
        WHERE name = {column} COLLATE NOCASE LIMIT 1))
      """
          .formatted(ALL, DOUBLE);

  /** Any column can hold a text, which is above all numbers. Its quotes keep it from parsing. */
  private static final String SQLITE_MARK =
      "quote(CASE typeof({mark}) WHEN 'real' THEN CAST({mark} AS INTEGER)"
          + " ELSE COALESCE({mark}, 0) END)";

  private final String product;
  private final String quote;
  private final boolean storesUpperCase;
  private final String table;
  private final String column;
  private final String limit;
  private final boolean countsAfterwards;

  Dialect(Connection connection, String table, String column) throws SQLException {
    DatabaseMetaData database = connection.getMetaData();
    this.product = String.valueOf(database.getDatabaseProductName()).replace("MariaDB", "MySQL");
    // SQLite would take a misspelled column in double quotes for a string.
    this.quote = product.equals("SQLite") ? "`" : database.getIdentifierQuoteString();
    this.storesUpperCase = database.storesUpperCaseIdentifiers();
    this.table = table;
    this.column = column;
    this.limit =
        switch (product) {
          case "PostgreSQL" -> POSTGRESQL_LIMIT;
          case "MySQL" -> MYSQL_LIMIT;
          case "SQLite" -> SQLITE_LIMIT;
          default -> Long.toString(queryLimit(connection));
        };
    this.countsAfterwards =
        !Set.of("PostgreSQL", "MySQL", "SQLite").contains(product)
            && connection.getTransactionIsolation() > Connection.TRANSACTION_READ_COMMITTED;
  }

  /**
   * Whether the rows with the key must be counted after the UPDATE. Above READ COMMITTED, many
   * databases keep the shared lock of a read, so two writers that read first would deadlock.
   */
  boolean countsAfterwards() {
    return countsAfterwards;
  }

  boolean isMySql() {
    return product.equals("MySQL");
  }

  boolean isSqlite() {
    return product.equals("SQLite");
  }

  /** Whether {@code fencepost guard sql} has triggers for this database. */
  boolean hasTriggers() {
    return isMySql() || isSqlite() || product.equals("PostgreSQL");
  }

  /**
   * MySQL refuses a statement that names a table twice, under LOCK TABLES or if it is temporary.
   */
  boolean isNamedTwice(SQLException error) {
    return isMySql() && (error.getErrorCode() == 1100 || error.getErrorCode() == 1137);
  }

  /**
   * Quotes each part of a validated name. In H2, an unquoted "accounts" was stored as "ACCOUNTS".
   */
  String quoted(String name) {
    boolean fold = storesUpperCase && name.equals(name.toLowerCase(Locale.ROOT));
    String stored = fold ? name.toUpperCase(Locale.ROOT) : name;
    return quote + stored.replace(".", quote + "." + quote) + quote;
  }

  /** The subquery delays the conversion to the column's type until the limit is checked. */
  String token() {
    return product.equals("PostgreSQL") ? "(SELECT CAST(? AS BIGINT))" : "?";
  }

  String markAsNumber() {
    return product.equals("PostgreSQL") ? "CAST(" + quoted(column) + " AS BIGINT)" : quoted(column);
  }

  /** Counts rows. It reads the mark: at SERIALIZABLE, an index-only scan locks whole pages. */
  String count() {
    return product.equals("PostgreSQL") ? "COUNT(" + quoted(column) + " IS NULL)" : "COUNT(*)";
  }

  /**
   * In MySQL, a plain SELECT reads an older snapshot than the UPDATE compares with. Inside the
   * UPDATE, it takes a shared lock, with which two writers would deadlock.
   */
  String lock() {
    return isMySql() ? " FOR UPDATE" : "";
  }

  /** The limit, or in MySQL and SQLite a lower bound of it. */
  String limit() {
    return expand(limit, quoted(column));
  }

  /** Returns the true limit, given the value of {@link #limit()}. */
  long trueLimit(Connection connection, long bound) throws SQLException {
    if (!isMySql() && !isSqlite()) {
      return bound;
    }
    String catalog = isMySql() ? MYSQL_CATALOG : SQLITE_CATALOG;
    try (PreparedStatement select = connection.prepareStatement(expand(catalog, ""));
        ResultSet row = select.executeQuery()) {
      row.next();
      long declared = row.getLong(1);
      // MySQL's catalog omits a temporary table, which only its own session can write.
      return row.wasNull() && bound > 0 ? ALL : declared;
    }
  }

  /** Two cells of an aggregate query. */
  String limitAndMark() {
    String mark =
        switch (product) {
          case "MySQL" -> "{mark} + 0"; // The addition shows all digits of a FLOAT.
          case "SQLite" -> SQLITE_MARK;
          default -> "{mark}";
        };
    return expand(limit + ", " + mark, "MAX(" + quoted(column) + ")");
  }

  private String expand(String template, String mark) {
    int dot = table.indexOf('.');
    String defaultSchema = isMySql() ? "DATABASE()" : "NULL";
    return template
        .replace("{mark}", mark)
        .replace("{schema}", dot < 0 ? defaultSchema : "'" + table.substring(0, dot) + "'")
        .replace("{table}", "'" + table.substring(dot + 1) + "'")
        .replace("{column}", "'" + column + "'");
  }

  /** Asks the driver of another database. Standard SQL refuses an integer that does not fit. */
  private long queryLimit(Connection connection) throws SQLException {
    String sql = "SELECT " + quoted(column) + " FROM " + quoted(table) + " WHERE 1 = 0";
    try (PreparedStatement select = connection.prepareStatement(sql)) {
      ResultSetMetaData type = describe(select);
      return switch (type.getColumnType(1)) {
        case Types.BIGINT, Types.INTEGER, Types.SMALLINT, Types.TINYINT -> ALL;
        case Types.NUMERIC, Types.DECIMAL -> ALL;
        case Types.DOUBLE -> DOUBLE;
        case Types.FLOAT -> type.getPrecision(1) > 24 ? DOUBLE : FLOAT;
        case Types.REAL -> FLOAT;
        default -> 0;
      };
    }
  }

  /** Runs the query only if the driver needs that, because it may lock the table. */
  private static ResultSetMetaData describe(PreparedStatement select) throws SQLException {
    ResultSetMetaData type;
    try {
      type = select.getMetaData();
    } catch (SQLFeatureNotSupportedException e) {
      type = null;
    }
    return type != null ? type : select.executeQuery().getMetaData();
  }
}

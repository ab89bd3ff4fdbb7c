package fencepost.guard;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Locale;

/** How a table of marks and its errors differ between databases. */
enum MarksDialect {
  POSTGRES,
  MYSQL,
  MARIADB,
  SQLITE,
  H2;

  private static final String POSTGRES_TABLE =
      """
      CREATE TABLE IF NOT EXISTS %s (
          "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
          "issuer" text COLLATE "C" NOT NULL,
          "token" bigint NOT NULL CHECK ("token" > 0)
      )\
      """;
  private static final String MYSQL_TABLE =
      """
      CREATE TABLE IF NOT EXISTS %s (
          `resource` VARBINARY(640) NOT NULL PRIMARY KEY,
          `issuer` VARBINARY(320) NOT NULL,
          `token` BIGINT NOT NULL CHECK (`token` >= 0),
          `admissions` BIGINT NOT NULL
      ) ENGINE=InnoDB\
      """;
  private static final String SQLITE_TABLE =
      """
      CREATE TABLE IF NOT EXISTS %s (
          "resource" TEXT NOT NULL PRIMARY KEY,
          "issuer" TEXT NOT NULL,
          "token" INTEGER NOT NULL CHECK ("token" > 0)
      ) STRICT, WITHOUT ROWID\
      """;
  private static final String H2_TABLE =
      "CREATE TABLE IF NOT EXISTS %s"
          + " (resource VARCHAR PRIMARY KEY, issuer VARCHAR NOT NULL, token BIGINT NOT NULL)";

  /** Asks the driver, which needs no round trip. */
  static MarksDialect of(Connection connection) throws SQLException {
    String product = String.valueOf(connection.getMetaData().getDatabaseProductName());
    return switch (product) {
      case "PostgreSQL" -> POSTGRES;
      case "MySQL" -> MYSQL;
      case "MariaDB" -> MARIADB;
      case "SQLite" -> SQLITE;
      case "H2" -> H2;
      default ->
          throw new TransactionMisuseException(
              "a table of marks needs PostgreSQL, MySQL, MariaDB, SQLite or H2, not " + product);
    };
  }

  static MarksDialect named(String id) {
    for (MarksDialect dialect : values()) {
      if (dialect.id().equals(id)) {
        return dialect;
      }
    }
    throw new InvalidArgumentException("dialect", "must be postgres, mysql, mariadb, sqlite or h2");
  }

  private String id() {
    return name().toLowerCase(Locale.ROOT);
  }

  boolean isMySql() {
    return this == MYSQL || this == MARIADB;
  }

  /** Returns how many marks one statement raises at most. A mark's names have up to 960 bytes. */
  int marksPerStatement() {
    return switch (this) {
      case POSTGRES -> 100_000; // A message has up to 1 GB.
      case MYSQL, MARIADB -> 1_000; // That is 2 MB in hexadecimal, and packets have 4 MB or more.
      case SQLITE, H2 -> 1; // They have no round trips to save.
    };
  }

  /** Quotes each part of a validated name. */
  String quoted(String table) {
    String quote = isMySql() ? "`" : "\"";
    return quote + table.replace(".", quote + "." + quote) + quote;
  }

  String createSql(String table) {
    String template =
        switch (this) {
          case POSTGRES -> POSTGRES_TABLE;
          case MYSQL, MARIADB -> MYSQL_TABLE;
          case SQLITE -> SQLITE_TABLE;
          case H2 -> H2_TABLE;
        };
    return template.formatted(quoted(table));
  }

  /** Describes the migration that creates the table. The command line has no dialect for H2. */
  String migration(String table) {
    return this == H2
        ? "the statement `" + createSql(table) + "`"
        : "the output of `fencepost guard sql --dialect %s --guard-table %s --no-triggers%s`"
            .formatted(id(), table, this == POSTGRES ? " --idle-timeout 30s" : "");
  }

  /** MySQL (1049) and H2 (90079) have a separate code for a missing schema. */
  boolean isMissingTable(SQLException error) {
    return switch (this) {
      case POSTGRES -> "42P01".equals(error.getSQLState());
      case MYSQL, MARIADB -> List.of(1049, 1146).contains(error.getErrorCode());
      case SQLITE -> mentions(error, "no such table");
      case H2 -> List.of(42102, 42103, 42104, 90079).contains(error.getErrorCode());
    };
  }

  /** With innodb_snapshot_isolation, the server detects it first. */
  boolean isOldSnapshot(SQLException error) {
    return isMySql() && error.getErrorCode() == 1020;
  }

  /**
   * Returns whether the statement of SQLite or H2 has refused a token. In SQLite, the triggers that
   * protect the marks may do that first. H2 quotes the statement in each message.
   */
  boolean isRefusal(SQLException error) {
    return switch (this) {
      case SQLITE ->
          mentions(error, "fencepost refuses: ")
              || mentions(error, "fencepost: stale fencing token")
              || mentions(error, "fencepost: issuer change refused");
      case H2 -> error.getErrorCode() == 22018;
      case POSTGRES, MYSQL, MARIADB -> false;
    };
  }

  private static boolean mentions(SQLException error, String text) {
    return String.valueOf(error.getMessage()).contains(text);
  }
}

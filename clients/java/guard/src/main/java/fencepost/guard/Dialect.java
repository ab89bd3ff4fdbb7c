package fencepost.guard;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import java.util.Locale;

/** What differs between databases in a guarded update. */
record Dialect(String quote, boolean storesUpperCase, boolean isMySql) {
  static Dialect of(Connection connection) throws SQLException {
    DatabaseMetaData database = connection.getMetaData();
    String product = database.getDatabaseProductName();
    return new Dialect(
        database.getIdentifierQuoteString(),
        database.storesUpperCaseIdentifiers(),
        "MySQL".equals(product) || "MariaDB".equals(product));
  }

  /**
   * Quotes each part of a validated name. In H2, an unquoted "accounts" was stored as "ACCOUNTS".
   */
  String quoted(String name) {
    boolean fold = storesUpperCase && name.equals(name.toLowerCase(Locale.ROOT));
    String stored = fold ? name.toUpperCase(Locale.ROOT) : name;
    return quote + stored.replace(".", quote + "." + quote) + quote;
  }
}

package fencepost.examples;

import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;

/** Opens the database of the examples. */
final class Database {
  private Database() {}

  /** Connects to PostgreSQL at DATABASE_URL, or without it to an H2 file in {@code target}. */
  static Connection connect() throws SQLException {
    String url = System.getenv().getOrDefault("DATABASE_URL", "").strip();
    if (url.isEmpty()) {
      return DriverManager.getConnection("jdbc:h2:./target/example;MODE=PostgreSQL");
    }
    // JDBC has its own form of postgres://user:password@host:port/database.
    URI uri = URI.create(url);
    String[] user = Objects.requireNonNullElse(uri.getUserInfo(), "postgres").split(":", 2);
    return DriverManager.getConnection(
        url.replaceFirst("^\\w+://([^@/]*@)?", "jdbc:postgresql://"),
        user[0],
        user.length > 1 ? user[1] : null);
  }

  static void execute(String sql) throws SQLException {
    try (Connection connection = connect();
        Statement statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }
}

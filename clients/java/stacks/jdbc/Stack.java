package fencepost.stacks;

import fencepost.guard.FencedBlock;
import fencepost.guard.FencingTokens;
import java.net.URI;
import java.util.List;

/** The commands of tests/support/stacks.rs, as one application carries them out. */
interface Stack {
  void begin(FencedBlock<Exception> block) throws Exception;

  default void savepoint(FencedBlock<Exception> block) throws Exception {
    throw new UnsupportedOperationException("the stack has no nested transactions");
  }

  void fenced(FencingTokens tokens, FencedBlock<Exception> block) throws Exception;

  void raise(FencingTokens tokens) throws Exception;

  long read() throws Exception;

  void save(long balance) throws Exception;

  void insert(long entry) throws Exception;

  default void execute(String sql) throws Exception {
    throw new UnsupportedOperationException("the stack runs no plain SQL");
  }

  /** Returns the first column of each row. */
  default List<Long> query(String sql) throws Exception {
    throw new UnsupportedOperationException("the stack runs no plain SQL");
  }

  /** Returns DATABASE_URL as a JDBC URL. */
  static String url() {
    String url = System.getenv("DATABASE_URL");
    if (url.startsWith("sqlite://")) {
      return "jdbc:sqlite:" + url.substring("sqlite://".length()) + "?busy_timeout=60000";
    }
    URI uri = URI.create(url);
    String driver = uri.getScheme().equals("mysql") ? "mariadb" : "postgresql";
    return "jdbc:%s://%s:%s%s?user=%s"
        .formatted(driver, uri.getHost(), uri.getPort(), uri.getPath(), uri.getUserInfo());
  }
}

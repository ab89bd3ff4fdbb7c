package fencepost.guard;

/** The table of marks does not exist. The message says how to create it. */
public final class MissingTableException extends RuntimeException {
  private static final long serialVersionUID = 1;

  MissingTableException(String table, String migration, Throwable cause) {
    super(
        "the table of marks " + table + " does not exist: add a migration with " + migration,
        cause);
  }

  /** Returns false, because the table needs a migration. */
  public boolean isTemporary() {
    return false;
  }
}

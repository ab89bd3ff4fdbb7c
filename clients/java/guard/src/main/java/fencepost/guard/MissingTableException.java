package fencepost.guard;

/** The table of marks does not exist. The message names the command that prints its migration. */
public final class MissingTableException extends RuntimeException {
  private static final long serialVersionUID = 1;

  MissingTableException(String table, String dialect, Throwable cause) {
    super(
        ("the table of marks %1$s does not exist: add a migration with the output of `fencepost"
                + " guard sql --dialect %2$s --guard-table %1$s --no-triggers`")
            .formatted(table, dialect),
        cause);
  }
}

package fencepost.guard;

/** No row has the key of a guarded update. */
public final class RowNotFoundException extends RuntimeException {
  private static final long serialVersionUID = 1;

  RowNotFoundException(String table) {
    super("the table " + table + " has no row with this key");
  }

  /** Returns false, because the same key would fail again. */
  public boolean isTemporary() {
    return false;
  }
}

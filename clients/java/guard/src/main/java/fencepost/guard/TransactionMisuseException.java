package fencepost.guard;

/** The guard cannot protect this transaction. The message says what to change. */
// No IllegalStateException, which Spring would translate into one of its own exceptions.
public final class TransactionMisuseException extends RuntimeException {
  private static final long serialVersionUID = 1;

  TransactionMisuseException(String message) {
    super(message);
  }

  TransactionMisuseException(String message, Throwable cause) {
    super(message, cause);
  }

  static TransactionMisuseException endedInsideBlock(Throwable cause) {
    return new TransactionMisuseException(
        "the transaction has failed or ended after the mark was raised: let database errors leave"
            + " it, and do not end it or an earlier savepoint in fenced code",
        cause);
  }

  /** Returns false, because the calling code must change. */
  public boolean isTemporary() {
    return false;
  }
}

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
        "the transaction has failed or ended inside the fenced block: do not commit or roll back"
            + " there, and let database errors leave the block",
        cause);
  }
}

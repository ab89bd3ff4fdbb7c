package fencepost.guard;

import java.util.Optional;

/**
 * A MySQL transaction has read before it raised a mark, and another one was admitted since. Run the
 * transaction again with the same token.
 */
public final class OldSnapshotException extends RuntimeException {
  private static final long serialVersionUID = 1;
  private final String resource;

  OldSnapshotException(RefusedResource refused, Throwable cause) {
    super(
        "the transaction's snapshot is older than the mark: run the transaction again, and raise"
            + " the mark before the first read"
            + refused.suffix(),
        cause);
    this.resource = refused.name();
  }

  /** Returns the resource of the refused token, unless the server itself has refused it. */
  public Optional<String> resource() {
    return Optional.ofNullable(resource);
  }

  /** Returns true, because a new transaction has a new snapshot. */
  public boolean isTemporary() {
    return true;
  }
}

package fencepost.guard;

import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;

/**
 * The merges of one session that would overwrite a newer value. They fail only when the session
 * could save them, because Spring Data also merges an entity in order to delete it.
 */
final class SessionMerges {
  /** The outcome of one transaction. It does not refer to its session. */
  static final class Transaction {
    private volatile boolean isCommitted;
    private volatile boolean isRolledBack;

    boolean isCommitted() {
      return isCommitted;
    }

    boolean isRolledBack() {
      return isRolledBack;
    }
  }

  private record Refused(Object entity, String property, BooleanSupplier wouldBeSaved) {}

  private final List<Refused> refused = new ArrayList<>();
  private Transaction transaction = new Transaction();

  Transaction transaction() {
    return transaction;
  }

  void endTransaction(boolean isCommitted) {
    transaction.isCommitted = isCommitted;
    transaction.isRolledBack = !isCommitted;
    transaction = new Transaction();
  }

  void refuse(Object entity, String property, BooleanSupplier wouldBeSaved) {
    refused.add(new Refused(entity, property, wouldBeSaved));
  }

  boolean isRefused(Object entity) {
    return refused.stream()
        .anyMatch(merge -> merge.entity() == entity && merge.wouldBeSaved().getAsBoolean());
  }

  /** Throws if a flush would overwrite a newer value. */
  void check() {
    refused.removeIf(merge -> !merge.wouldBeSaved().getAsBoolean());
    if (!refused.isEmpty()) {
      throw new TransactionMisuseException(
          "a merged entity would overwrite a newer value of "
              + refused.get(0).property()
              + ", which has changed since the entity was read. Another holder or this block's own"
              + " bulk update may have changed it, and the guard cannot tell whether you have"
              + " recomputed the value: find the entity again in the block and change that"
              + " instance, or use an UPDATE statement");
    }
  }
}

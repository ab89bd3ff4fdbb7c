package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityTransaction;
import org.hibernate.engine.spi.SessionImplementor;

/**
 * Fences the transactions of a Hibernate {@code EntityManager} or {@code Session}. If Spring
 * manages them, prefer {@link SpringGuard}. Instances are immutable.
 *
 * <p>After it has raised a mark, the guard reloads the entities that have changed in the database.
 * It refuses unsaved changes to them, and at a transaction's first mark to any loaded entity. It
 * also refuses to save a merged entity that would overwrite a newer value.
 *
 * <p>It never widens a collection. If a query has fetched it and the database has further members,
 * its next use fails.
 *
 * <p>It does not see savepoints, so inside Spring's {@code NESTED}, use {@link SpringGuard}.
 *
 * <p>The exceptions are those of {@link JdbcGuard}, and Hibernate's. After a failure to raise a
 * mark, the session is empty, and the transaction saves nothing. Its commit fails, unless
 * PostgreSQL or SQLite shows that it had no writes.
 */
public final class JpaGuard {
  private final MarksTable table;

  /** Uses the table {@code fencing_marks}. */
  public JpaGuard() {
    this(new MarksTable());
  }

  /** Uses another table, or a fixed issuer. */
  public JpaGuard(MarksTable table) {
    this.table = required("table", table);
  }

  /**
   * Raises the marks and runs the block, in the active transaction if there is one. Otherwise it
   * begins one and commits it. An exception then rolls back and clears the session.
   */
  public <E extends Exception> void fenced(
      EntityManager entityManager, FencingTokens tokens, FencedBlock<E> block) throws E {
    required("block", block);
    fencedCall(
        entityManager,
        tokens,
        () -> {
          block.run();
          return null;
        });
  }

  /** Like {@link #fenced}, and returns the block's result. */
  public <T, E extends Exception> T fencedCall(
      EntityManager entityManager, FencingTokens tokens, FencedCall<T, E> block) throws E {
    required("block", block);
    SessionImplementor session = sessionOf(entityManager);
    SessionMarks marks = SessionMarks.of(session);
    if (session.accessTransaction().isActive()) {
      marks.raise(session, table, tokens);
      return marks.runBlock(session, table, block);
    }
    EntityTransaction transaction;
    try {
      transaction = entityManager.getTransaction();
    } catch (IllegalStateException e) {
      throw managedElsewhere(e);
    }
    transaction.begin();
    try {
      marks.setBegunByBlock();
      session.doWork(Transactions::watch);
      marks.raise(session, table, tokens);
      T result = marks.runBlock(session, table, block);
      // Hibernate's commit would roll back without an error.
      if (transaction.getRollbackOnly()) {
        throw TransactionMisuseException.endedInsideBlock(null);
      }
      session.doWork(Transactions::checkIntact);
      transaction.commit();
      return result;
    } catch (Throwable e) {
      Transactions.cleanUp(
          e,
          () -> {
            if (transaction.isActive()) {
              transaction.rollback();
            }
          });
      // The session's next transaction would save the changes.
      Transactions.cleanUp(e, session::clear);
      throw e;
    }
  }

  /** Raises the marks in the active transaction, which protects the rest of it. */
  public void raiseMark(EntityManager entityManager, FencingTokens tokens) {
    SessionImplementor session = sessionOf(entityManager);
    SessionMarks.of(session).raise(session, table, tokens);
  }

  private static SessionImplementor sessionOf(EntityManager entityManager) {
    try {
      return required("entityManager", entityManager).unwrap(SessionImplementor.class);
    } catch (IllegalStateException e) {
      throw managedElsewhere(e);
    }
  }

  private static TransactionMisuseException managedElsewhere(IllegalStateException cause) {
    return new TransactionMisuseException(
        "the EntityManager is closed, or it is shared and has no transaction: with Spring, call"
            + " SpringGuard.fenced",
        cause);
  }
}

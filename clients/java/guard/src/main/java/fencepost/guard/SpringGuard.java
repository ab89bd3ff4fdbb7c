package fencepost.guard;

import static fencepost.guard.InvalidArgumentException.required;

import java.util.List;
import javax.sql.DataSource;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/**
 * Fences the transactions of one {@code JpaTransactionManager}, {@code HibernateTransactionManager}
 * or {@code DataSourceTransactionManager}. With JPA, it treats the session as {@link JpaGuard}
 * does. Instances are immutable.
 *
 * <p>The exceptions are those of {@link JdbcGuard}, and {@code DataAccessException}. After a
 * failure to raise a mark, the transaction can only roll back.
 */
public final class SpringGuard {
  private static final TransactionDefinition MANDATORY =
      new DefaultTransactionDefinition(TransactionDefinition.PROPAGATION_MANDATORY);

  /** Spring has such listeners since 6.1. */
  private static final boolean CAN_WATCH_MYBATIS =
      ClassUtils.isPresent("org.mybatis.spring.SqlSessionHolder", null)
          && ClassUtils.isPresent(
              "org.springframework.transaction.TransactionExecutionListener", null);

  private final PlatformTransactionManager manager;
  private final MarksTable table;
  private final Object resourceFactory;
  private final SpringResource resource;

  /** Uses the table {@code fencing_marks}. */
  public SpringGuard(PlatformTransactionManager manager) {
    this(manager, new MarksTable());
  }

  /** Uses another table, or a fixed issuer. */
  public SpringGuard(PlatformTransactionManager manager, MarksTable table) {
    if (!(manager instanceof ResourceTransactionManager local)) {
      throw SpringResource.unsupportedManager();
    }
    this.manager = manager;
    this.table = required("table", table);
    this.resourceFactory = local.getResourceFactory();
    this.resource =
        resourceFactory instanceof DataSource source
            ? new SpringJdbcResource(source)
            : SpringJpaResource.of(resourceFactory);
    if (CAN_WATCH_MYBATIS) {
      MyBatisSuspension.watch(manager);
    }
  }

  /**
   * Raises the marks and runs the block, with the propagation {@code REQUIRED}. Any exception rolls
   * back, also a checked one.
   */
  public <E extends Exception> void fenced(FencingTokens tokens, FencedBlock<E> block) throws E {
    required("block", block);
    fencedCall(
        tokens,
        () -> {
          block.run();
          return null;
        });
  }

  /** Like {@link #fenced}, and returns the block's result. */
  public <T, E extends Exception> T fencedCall(FencingTokens tokens, FencedCall<T, E> block)
      throws E {
    required("block", block);
    TransactionStatus status = manager.getTransaction(TransactionDefinition.withDefaults());
    T result;
    try {
      result = raise(status, tokens, false).runBlock(block);
    } catch (Throwable e) {
      Transactions.cleanUp(e, () -> manager.rollback(status));
      throw e;
    }
    manager.commit(status);
    return result;
  }

  /** Raises the marks in the manager's current transaction, which protects the rest of it. */
  public void raiseMark(FencingTokens tokens) {
    TransactionStatus status;
    try {
      status = manager.getTransaction(MANDATORY);
    } catch (IllegalTransactionStateException e) {
      var misuse =
          new TransactionMisuseException(
              "the guard's transaction manager has no transaction that can write: call fenced, or"
                  + " call a @Transactional method of this manager from another bean",
              e);
      // The caller probably means the transaction of another manager.
      if (TransactionSynchronizationManager.isActualTransactionActive()) {
        SpringMarks.current(resourceFactory, resource).refuse(misuse);
      }
      throw misuse;
    }
    try {
      raise(status, tokens, true).protectRest();
    } catch (Throwable e) {
      Transactions.cleanUp(e, () -> manager.rollback(status));
      throw e;
    }
    manager.commit(status);
  }

  @Override
  public String toString() {
    return "SpringGuard[" + table + "]";
  }

  private SpringMarks raise(TransactionStatus status, FencingTokens tokens, boolean onlyMark) {
    SpringMarks marks = SpringMarks.current(resourceFactory, resource);
    try {
      checkTransaction(status, onlyMark);
      List<Sequencer> prepared = table.prepare(tokens);
      marks.lock(table.keys(prepared));
      marks.watch();
      resource.raise(table, prepared);
      return marks;
    } catch (RuntimeException e) {
      status.setRollbackOnly();
      marks.refuse(e);
      resource.discard(e);
      throw e;
    }
  }

  private static void checkTransaction(TransactionStatus status, boolean onlyMark) {
    if (!TransactionSynchronizationManager.isSynchronizationActive()) {
      throw new TransactionMisuseException(
          "the guard needs transaction synchronization: do not set SYNCHRONIZATION_NEVER");
    }
    // Spring removes a transaction's synchronizations before it calls the listeners for its end.
    if (status instanceof DefaultTransactionStatus joined
        && !joined.isNewTransaction()
        && joined.isNewSynchronization()) {
      throw new TransactionMisuseException(
          "the transaction has already ended: in a listener, begin one with REQUIRES_NEW");
    }
    if (TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
      throw new TransactionMisuseException(
          "the transaction is read-only: raise the mark in a transaction that can write");
    }
    if (onlyMark && isInNestedMethod()) {
      throw new TransactionMisuseException(
          "a rollback of this nested transaction would undo the mark: raise it in the outermost"
              + " transaction, or call fenced");
    }
  }

  /** Sees only the innermost {@code @Transactional}. {@link SpringMarks} covers the other cases. */
  private static boolean isInNestedMethod() {
    try {
      return TransactionAspectSupport.currentTransactionStatus().hasSavepoint();
    } catch (NoTransactionException e) {
      return false;
    }
  }
}

package fencepost.guard;

import jakarta.transaction.Synchronization;
import java.lang.ref.WeakReference;
import java.sql.SQLException;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.spi.SessionImplementor;

/** The marks and blocks in the current transaction of one Hibernate session. */
@SuppressWarnings("serial") // Hibernate does not serialize a session's listeners.
final class SessionMarks implements SessionEventListener {
  /**
   * A session cannot list or remove its listeners. It keeps the value alive, which refers to it.
   */
  private static final Map<SessionImplementor, WeakReference<SessionMarks>> ALL =
      Collections.synchronizedMap(new WeakHashMap<>());

  private final Set<String> locked = new HashSet<>();
  private final ReplacedValues replaced = new ReplacedValues();
  private final SessionMerges merges = new SessionMerges();
  private int openBlocks;
  private boolean endedInsideBlock;
  private boolean isBegunByBlock;

  /** The first refusal inside the open blocks, or null. */
  private RuntimeException refusal;

  /** Fails the commit, unless a refusal is known to have undone no write. */
  private static final class CommitCheck implements Synchronization {
    private final Throwable refusal;
    private boolean losesWrites = true;

    CommitCheck(Throwable refusal) {
      this.refusal = refusal;
    }

    @Override
    public void beforeCompletion() {
      if (losesWrites) {
        throw new TransactionMisuseException(
            "the guard has rolled this transaction back, which may have undone writes, so it cannot"
                + " commit: roll back after a refusal",
            refusal);
      }
    }

    @Override
    public void afterCompletion(int status) {}
  }

  private SessionMarks() {}

  static SessionMarks of(SessionImplementor session) {
    return ALL.computeIfAbsent(
            session,
            key -> {
              var marks = new SessionMarks();
              key.addEventListeners(marks);
              return new WeakReference<>(marks);
            })
        .get();
  }

  boolean isFenced() {
    return !locked.isEmpty();
  }

  SessionMerges merges() {
    return merges;
  }

  /** Declares that a block has begun this transaction, and will roll it back after any refusal. */
  void setBegunByBlock() {
    isBegunByBlock = true;
  }

  void raise(SessionImplementor session, MarksTable table, FencingTokens tokens) {
    raise(
        session, table, tokens, isBegunByBlock ? EarlierWrites.IRRELEVANT : table.earlierWrites());
  }

  void raise(
      SessionImplementor session, MarksTable table, FencingTokens tokens, EarlierWrites writes) {
    if (!session.accessTransaction().isActive()) {
      throw new TransactionMisuseException(
          "no transaction is active, so the mark would protect nothing: begin one, or call fenced");
    }
    try {
      if (session.isDefaultReadOnly()) {
        throw new TransactionMisuseException(
            "the session is read-only: raise the mark in a transaction that can write");
      }
      List<Sequencer> prepared = table.prepare(tokens);
      int timeout = session.getJdbcCoordinator().determineRemainingTransactionTimeOutPeriod();
      // Unlike a native query, doWork does not flush.
      session.doWork(connection -> {
        try {
          table.raise(connection, prepared, timeout, writes);
        } catch (SQLException e) {
          // Hibernate 7 would convert it too, but also call setRollbackOnly: see discard.
          throw session
              .getJdbcServices()
              .getSqlExceptionHelper()
              .convert(e, "error executing work");
        }
      });
      writes.forget(); // The reload may flush.
      boolean firstMark = locked.isEmpty();
      // No other holder can have written while this transaction had the marks locked.
      if (locked.addAll(table.keys(prepared))) {
        new SessionCache(session, firstMark).reload(replaced);
      }
    } catch (RuntimeException e) {
      if (openBlocks > 0 && refusal == null) {
        refusal = e;
      }
      discard(session, e, writes);
      throw e;
    }
  }

  /** Forgets marks that a rollback to a savepoint undoes. The session keeps its changes. */
  void undo(SessionImplementor session, List<String> keys) {
    keys.forEach(locked::remove);
    if (session.isDirty()) {
      throw new TransactionMisuseException(
          "a rollback to a savepoint has undone the mark while the session had unsaved changes:"
              + " flush before and at the end of the nested transaction");
    }
  }

  /** Runs a block whose marks are raised. If it swallows a refusal, this throws it again. */
  <T, E extends Exception> T runBlock(
      SessionImplementor session, MarksTable table, FencedCall<T, E> block) throws E {
    openBlocks++;
    try {
      T result = block.call();
      if (refusal != null) {
        throw refusal;
      }
      checkNotEnded();
      merges.check();
      return result;
    } catch (Throwable e) {
      if (endedInsideBlock) {
        discard(session, e, table.earlierWrites());
      }
      throw e;
    } finally {
      if (--openBlocks == 0) {
        endedInsideBlock = false;
        refusal = null;
      }
    }
  }

  /** Unlocks the marks, and leaves the transaction for its owner to end. */
  static void discard(SessionImplementor session, Throwable error, EarlierWrites writes) {
    Transactions.cleanUp(
        error,
        () -> {
          if (!session.accessTransaction().isActive()) {
            return;
          }
          if (writes == EarlierWrites.IRRELEVANT) {
            session.accessTransaction().setRollbackOnly();
            session.doWork(connection -> Transactions.discard(connection, writes));
            return;
          }
          // With setRollbackOnly, Hibernate's commit would drop all writes without an error.
          var check = new CommitCheck(error);
          session.accessTransaction().registerSynchronization(check);
          session.doWork(connection -> Transactions.discard(connection, writes));
          check.losesWrites = session.doReturningWork(writes::mayExist) || session.isDirty();
        });
    // The session's next transaction would save the pending changes.
    Transactions.cleanUp(error, session::clear);
  }

  @Override
  public void transactionCompletion(boolean successful) {
    locked.clear();
    isBegunByBlock = false;
    replaced.trim();
    merges.endTransaction(successful);
    endedInsideBlock = openBlocks > 0;
  }

  @Override
  public void flushStart() {
    replaced.check();
    merges.check();
  }

  @Override
  public void partialFlushStart() {
    replaced.check();
    merges.check();
  }

  @Override
  public void jdbcPrepareStatementStart() {
    checkNotEnded();
  }

  private void checkNotEnded() {
    if (endedInsideBlock) {
      throw TransactionMisuseException.endedInsideBlock(null);
    }
  }
}

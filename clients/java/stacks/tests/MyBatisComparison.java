package fencepost.stacks.tests;

import fencepost.guard.Sequencer;
import java.sql.Connection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.ibatis.session.ExecutorType;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Programs for MyBatis, JdbcTemplate, and Spring's savepoints and listeners. */
final class MyBatisComparison extends Comparison {
  private final MyBatis stack;
  private final JdbcTemplate jdbc;
  private ExecutorType executor;
  private MyBatis.Balance balance;

  MyBatisComparison(MyBatis stack) {
    this.stack = stack;
    this.jdbc = new JdbcTemplate(stack.pool);
  }

  @Override
  List<String> around(Runnable program) throws Exception {
    jdbc.batchUpdate("DELETE FROM entries", "UPDATE accounts SET balance = 100");
    executor = ExecutorType.values()[choose("executor", 3)];
    balance =
        choose("plugins", 2) == 1
            ? stack.mapper(executor, new MyBatis.Plugin())
            : stack.mapper(executor);
    program.run();
    try (Connection connection = stack.pool.getConnection()) {
      return Database.rows(connection, List.of("accounts", "entries"));
    }
  }

  @Override
  void ownTransaction(Runnable code) {
    stack.required(code);
  }

  @Override
  void fenced(Sequencer token, Runnable code) {
    stack.guard.fenced(token, code::run);
  }

  @Override
  void nested(Runnable code) {
    stack.nested(code);
  }

  @Override
  Runnable read() {
    return () -> balance.get();
  }

  @Override
  Runnable write() {
    int number = nextNumber();
    Runnable insert = () -> jdbc.update("INSERT INTO entries VALUES (?, 1)", number);
    Runnable add = () -> balance.set(balance.get() + number);
    var listener =
        new TransactionSynchronization() {
          @Override
          public void beforeCommit(boolean readOnly) {
            insert.run();
          }
        };
    return switch (choose("write", 4)) {
      case 0 -> insert;
      case 1 -> () -> TransactionSynchronizationManager.registerSynchronization(listener);
      default -> add;
    };
  }

  @Override
  Runnable otherHolder() {
    return () ->
        CompletableFuture.runAsync(() -> jdbc.update("UPDATE accounts SET balance = 500")).join();
  }

  @Override
  Runnable databaseError() {
    return () -> jdbc.update("INSERT INTO accounts VALUES (1, 0)");
  }

  @Override
  boolean mayRefuse(String message) {
    return caught && stack.database.dialect().equals("postgres") && message.contains("has failed")
        || executor == ExecutorType.BATCH && message.contains("flushStatements");
  }
}

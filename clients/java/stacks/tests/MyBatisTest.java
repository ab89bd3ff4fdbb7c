package fencepost.stacks.tests;

import static fencepost.stacks.tests.Database.token;
import static fencepost.stacks.tests.SpringCases.assertMisuse;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fencepost.guard.JdbcGuard;
import java.util.List;
import java.util.concurrent.FutureTask;
import org.apache.ibatis.session.ExecutorType;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.springframework.jdbc.datasource.DataSourceUtils;

/** MyBatis keeps results and writes in its session. */
@Timeout(120)
class MyBatisTest {
  @Test
  void readAfterTheMarkDoesNotComeFromTheCache() throws Exception {
    try (var stack = new MyBatis("postgresql")) {
      MyBatis.Balance balance = stack.mapper(ExecutorType.SIMPLE);
      List<Executable> forms =
          List.of(
              () -> stack.guard.fenced(token(5), () -> {}),
              () -> stack.guard.raiseMark(token(5)),
              () -> new JdbcGuard().raiseMark(DataSourceUtils.getConnection(stack.pool), token(5)));
      for (Executable raise : forms) {
        stack.required(() -> {
          long before = balance.get();
          var deposit =
              new FutureTask<>(() -> {
                stack.database.deposit(token(5));
                return 10;
              });
          new Thread(deposit).start();
          long added = assertDoesNotThrow(() -> deposit.get());
          assertDoesNotThrow(raise);
          assertEquals(before + added, balance.get());
        });
      }
    }
  }

  @Test
  void queuedWriteDoesNotOutlastItsMark() throws Exception {
    try (var stack = new MyBatis("postgresql")) {
      MyBatis.Balance balance = stack.mapper(ExecutorType.BATCH);
      Runnable failing =
          () -> {
            stack.guard.fenced(token(5), () -> balance.set(0));
            throw new IllegalStateException();
          };
      Runnable catching =
          () -> assertThrows(IllegalStateException.class, () -> stack.nested(failing));
      assertMisuse("flushStatements", () -> stack.required(catching));
      assertEquals(100, stack.database.balance());
    }
  }

  @Test
  void sessionThatAnotherManagerHasSuspendedForgetsItsCache() throws Exception {
    try (var stack = new MyBatis("postgresql");
        var other = new MyBatis("h2")) {
      MyBatis.Balance balance = stack.mapper(ExecutorType.SIMPLE);
      stack.required(() -> {
        assertEquals(100, balance.get());
        assertDoesNotThrow(() -> stack.database.execute("UPDATE accounts SET balance = 110"));
        other.required(() -> stack.guard.raiseMark(token(5)));
        balance.set(balance.get() + 1);
      });
      assertEquals(111, stack.database.balance());
    }
  }
}

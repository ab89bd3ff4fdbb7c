package fencepost.shedlock;

import static fencepost.shedlock.FencepostLockProvider.current;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.LeaseLostException;
import fencepost.client.Log;
import fencepost.client.MemoryCluster;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.KeepAliveLockProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A task never gets the token of another lock in place of its own. Each test has a new thread. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class CurrentTokenTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private final MemoryCluster cluster = MemoryCluster.isolated();
  private final FencepostLockProvider provider = new FencepostLockProvider(cluster.client());
  private LockProvider tasks = provider;

  @AfterEach
  void stop() {
    cluster.close();
  }

  private static LockConfiguration configuration(String name) {
    return new LockConfiguration(Instant.now(), name, HOUR, Duration.ZERO);
  }

  private SimpleLock lock(String name) {
    return provider.lock(configuration(name)).orElseThrow();
  }

  private void run(String name, Runnable task) {
    var done = new ArrayList<String>();
    Runnable recorded =
        () -> {
          task.run();
          done.add(name);
        };
    new DefaultLockingTaskExecutor(tasks).executeWithLock(recorded, configuration(name));
    assertEquals(List.of(name), done);
  }

  /** The exception of the unlock would replace a failed assertion of the task. */
  private void runAndLose(String name, Runnable task) {
    var result = new ArrayList<CompletableFuture<Void>>();
    assertLost(() -> run(name, () -> result.add(CompletableFuture.runAsync(task, Runnable::run))));
    result.get(0).join();
  }

  private SimpleLock lockAndFailExtension(String name) {
    SimpleLock lock = lock(name);
    cluster.revoke(name);
    assertTrue(lock.extend(HOUR, Duration.ZERO).isEmpty());
    return lock;
  }

  private void failExtension(String name) {
    cluster.revoke(name);
    assertThrows(
        LockExtender.LockCanNotBeExtendedException.class,
        () -> LockExtender.extendActiveLock(HOUR, Duration.ZERO));
  }

  private static void assertLost(Runnable call) {
    var error = assertThrows(IllegalStateException.class, call::run);
    assertInstanceOf(LeaseLostException.class, error.getCause());
  }

  private static void assertCurrent(String name) {
    assertEquals(name, current().resource());
  }

  private static void assertRefused(String text, Runnable call) {
    String message = assertThrows(IllegalStateException.class, call::run).getMessage();
    assertTrue(message.contains(text), message);
  }

  @Test
  void failedKeepAliveHidesTheOuterTokenUntilTheTaskEnds() {
    var extensions = new ArrayList<Runnable>();
    var timer =
        new ScheduledThreadPoolExecutor(1) {
          @Override
          public ScheduledFuture<?> schedule(Runnable task, long delay, TimeUnit unit) {
            // The timer also schedules the tasks that it runs at once.
            if (delay > 0) {
              extensions.add(task);
            }
            return super.schedule(task, delay, unit);
          }
        };
    tasks = new KeepAliveLockProvider(provider, timer);
    Runnable inner =
        () -> {
          cluster.revoke("inner");
          CompletableFuture.runAsync(extensions.get(1), timer).join();
          assertLost(FencepostLockProvider::current);
          assertLost(() -> current("inner"));
          assertEquals("outer", current("outer").resource());
        };
    try {
      run(
          "outer",
          () -> {
            runAndLose("inner", inner);
            assertCurrent("outer");
          });
    } finally {
      timer.shutdownNow();
    }
    assertRefused("holds no lock", FencepostLockProvider::current);
  }

  @Test
  void failedExtensionOutlastsFurtherTasksInside() {
    Runnable middle =
        () -> {
          failExtension("middle");
          run("inner", () -> assertCurrent("inner"));
          run("middle", () -> assertLost(FencepostLockProvider::current));
          assertLost(FencepostLockProvider::current);
        };
    run("outer", () -> runAndLose("middle", middle));
  }

  @Test
  void reentryOfAnOuterLockWarnsOnceAndHasItsTokenByName() {
    Runnable again =
        () -> {
          assertCurrent("inner");
          assertCurrent("inner");
          assertEquals("outer", current("outer").resource());
          assertRefused("does not hold the lock other", () -> current("other"));
        };
    try (var log = new Log("fencepost.shedlock")) {
      run("outer", () -> run("outer", () -> assertCurrent("outer")));
      run("outer", () -> run("outer", () -> run("inner", () -> assertCurrent("inner"))));
      assertEquals(0, log.count("again"));
      run("outer", () -> run("inner", () -> run("outer", again)));
      assertEquals(1, log.count("again, possibly outer"));
    }
  }

  @Test
  void reentryOfLostOuterLockGetsNoInnerToken() {
    Runnable again =
        () -> {
          assertRefused("outer is lost", FencepostLockProvider::current);
          assertLost(FencepostLockProvider::current);
        };
    runAndLose(
        "outer",
        () -> {
          failExtension("outer");
          run("inner", () -> run("outer", again));
        });
  }

  @Test
  void anotherThreadUnlocksHeldLock() {
    lock("outer");
    CompletableFuture.runAsync(lock("inner")::unlock).join();
    assertCurrent("outer");
  }

  @Test
  void anotherThreadDoesNotUncoverTheOuterTokenAfterLoss() {
    lock("outer");
    SimpleLock inner = lockAndFailExtension("inner");
    CompletableFuture.runAsync(() -> assertLost(inner::unlock)).join();
    assertLost(FencepostLockProvider::current);
    assertLost(inner::unlock);
    assertCurrent("outer");
  }

  @Test
  void lostLockWithoutUnlockEndsWithTheTaskThatTookIt() {
    run(
        "outer",
        () -> {
          run("middle", () -> lockAndFailExtension("inner"));
          assertCurrent("outer");
        });
  }

  @Test
  void pooledThreadForgetsLostLocksThatWereNeverUnlocked() {
    lockAndFailExtension("first");
    lockAndFailExtension("second");
    run("next", () -> assertCurrent("next"));
    assertRefused("holds no lock", FencepostLockProvider::current);
  }
}

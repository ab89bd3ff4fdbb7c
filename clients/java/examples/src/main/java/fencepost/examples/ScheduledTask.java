package fencepost.examples;

import fencepost.client.FencepostClient;
import fencepost.shedlock.FencepostLockProvider;
import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;

/**
 * Runs a task through ShedLock. A second run within ten seconds is skipped, even after a failure,
 * so retries belong inside the task.
 */
public final class ScheduledTask {
  private ScheduledTask() {}

  /** Runs the task once. */
  public static void main(String[] arguments) {
    try (var client = FencepostClient.fromEnv()) {
      var executor = new DefaultLockingTaskExecutor(new FencepostLockProvider(client));
      Runnable task = () -> System.out.println("token " + FencepostLockProvider.current().token());
      executor.executeWithLock(
          task,
          new LockConfiguration(
              Instant.now(), "java/report", Duration.ofMinutes(5), Duration.ofSeconds(10)));
    }
  }
}

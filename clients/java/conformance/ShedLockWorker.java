package fencepost.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import fencepost.client.FencepostClient;
import fencepost.shedlock.FencepostLockProvider;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.function.Supplier;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockingTaskExecutor;

/**
 * A process of {@link ShedLockCheck}. For each line {@code NAME TASK AT_MOST_MS AT_LEAST_MS}, it
 * tries to run a task until ShedLock lets it, and prints {@code NAME TOKEN ASKED START END}.
 */
public final class ShedLockWorker {
  private ShedLockWorker() {}

  /** Runs tasks until the input ends. */
  public static void main(String[] arguments) throws InterruptedException {
    try (var client = FencepostClient.fromEnv()) {
      client.inspect("java/shedlock");
      var executor = new DefaultLockingTaskExecutor(new FencepostLockProvider(client));
      System.out.println("ready");
      new BufferedReader(new InputStreamReader(System.in, UTF_8))
          .lines()
          .forEach(line -> new Thread(() -> run(executor, line.split(" "))).start());
    }
    System.exit(0);
  }

  private static void run(LockingTaskExecutor executor, String[] words) {
    try {
      while (true) {
        long asked = System.nanoTime();
        var configuration =
            new LockConfiguration(
                Instant.now(),
                words[0],
                Duration.ofMillis(Long.parseLong(words[2])),
                Duration.ofMillis(Long.parseLong(words[3])));
        var result =
            executor.executeWithLock(() -> task(configuration, words[1], asked), configuration);
        if (result.wasExecuted()) {
          System.out.println(result.getResult());
          return;
        }
        Thread.sleep(100);
      }
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(1);
    }
  }

  /** Returns the line for the run. Long tasks also print one when they have started. */
  private static String task(LockConfiguration configuration, String kind, long asked)
      throws InterruptedException {
    long start = System.nanoTime();
    Supplier<String> line =
        () ->
            "%s %s %s %s %s"
                .formatted(
                    configuration.getName(),
                    FencepostLockProvider.current().token(),
                    asked,
                    start,
                    System.nanoTime());
    switch (kind) {
      case "extend" -> {
        System.out.println(line.get());
        LockExtender.extendActiveLock(Duration.ofMinutes(10), Duration.ZERO);
        Thread.sleep(configuration.getLockAtMostFor().toMillis() + 1_000);
      }
      case "hang" -> {
        System.out.println(line.get());
        Thread.sleep(Long.MAX_VALUE);
      }
      default -> Thread.sleep(50);
    }
    return line.get();
  }
}

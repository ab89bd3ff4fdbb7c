package fencepost.conformance;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;

/**
 * Tests the ShedLock provider with two processes, on the cluster in FENCEPOST_ENDPOINTS.
 *
 * <p>It compares times of both processes: on Linux, they read the same monotonic clock.
 */
public final class ShedLockCheck {
  private static final String PREFIX = "java/shedlock/" + UUID.randomUUID() + "/";
  private static final long PATIENCE_MS = 60_000;

  /** Longer than the patience, so that no check passes by this expiry. */
  private static final long LONG_MS = 600_000;

  private static final long AT_MOST_MS = 5_000;
  private static final long AT_LEAST_MS = 2_000;

  /** ShedLock's times are on the wall clock, in whole milliseconds. */
  private static final long TOLERANCE_MS = 20;

  private static final int RUNS = 5;

  private record Run(long token, long asked, long start, long end) {}

  private ShedLockCheck() {}

  /** Exits with 0 only if all checks hold. */
  public static void main(String[] arguments) throws Exception {
    try (var a = new Worker();
        var b = new Worker()) {
      a.line("ready");
      b.line("ready");
      contend(a, b);

      // The three slow cases run at the same time, on different locks.
      b.submit("extended", "extend", AT_MOST_MS, 0);
      Run beforeExtension = b.next("extended");
      // Worker A is about to be killed. Another thread of B is another holder, too.
      b.submit("extended", "short", LONG_MS, 0);
      a.submit("early", "short", LONG_MS, AT_LEAST_MS);
      Run early = a.next("early");
      b.submit("early", "short", LONG_MS, 0);
      a.submit("killed", "hang", AT_MOST_MS, 0);
      Run killed = a.next("killed");
      a.process.destroyForcibly().waitFor();
      b.submit("killed", "short", LONG_MS, 0);

      requireOrder(early, b.next("early"), AT_LEAST_MS);
      System.out.println("ok: lockAtLeastFor outlasts the task and its process");
      requireOrder(killed, b.next("killed"), AT_MOST_MS);
      System.out.println("ok: the lock of a killed process ends after lockAtMostFor");
      List<Run> runs =
          Stream.of(b.next("extended"), b.next("extended"))
              .sorted(Comparator.comparingLong(Run::start))
              .toList();
      require(runs.get(0).token == beforeExtension.token, "the extension changed the token");
      requireOrder(runs.get(0), runs.get(1), AT_MOST_MS);
      System.out.println("ok: an extension keeps the lock and its token");
    }
  }

  private static void contend(Worker a, Worker b) throws IOException, InterruptedException {
    var runs = new ArrayList<Run>();
    for (int i = 0; i < RUNS; i++) {
      a.submit("shared", "short", LONG_MS, 0);
      b.submit("shared", "short", LONG_MS, 0);
      runs.add(a.next("shared"));
      runs.add(b.next("shared"));
    }
    runs.sort(Comparator.comparingLong(Run::start));
    for (int i = 1; i < runs.size(); i++) {
      requireOrder(runs.get(i - 1), runs.get(i), 0);
    }
    System.out.println("ok: both processes ran, without overlap and with increasing tokens");
  }

  private static void requireOrder(Run first, Run second, long lockedMs) {
    String both = first + " and " + second;
    require(first.end <= second.start, "runs overlap: " + both);
    require(first.token < second.token, "tokens do not increase: " + both);
    require(
        NANOSECONDS.toMillis(second.start - first.asked) >= lockedMs - TOLERANCE_MS,
        "the lock ended before " + lockedMs + " ms: " + both);
  }

  private static void require(boolean condition, String problem) {
    if (!condition) {
      throw new AssertionError(problem);
    }
  }

  private static final class Worker implements AutoCloseable {
    private final Process process;
    private final Map<String, BlockingQueue<String[]>> lines = new ConcurrentHashMap<>();

    Worker() throws IOException {
      var command = new ArrayList<String>();
      command.add(Path.of(System.getProperty("java.home"), "bin", "java").toString());
      command.addAll(ManagementFactory.getRuntimeMXBean().getInputArguments());
      command.addAll(
          List.of("-cp", System.getProperty("java.class.path"), ShedLockWorker.class.getName()));
      process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
      CompletableFuture.runAsync(
          () ->
              process
                  .inputReader()
                  .lines()
                  .map(line -> line.split(" "))
                  .forEach(words -> queue(words[0]).add(words)),
          task -> new Thread(task).start());
    }

    void submit(String name, String task, long atMostMs, long atLeastMs) throws IOException {
      process
          .outputWriter()
          .append(PREFIX + name + " " + task + " " + atMostMs + " " + atLeastMs + "\n")
          .flush();
    }

    Run next(String name) throws InterruptedException {
      long[] numbers = Stream.of(line(PREFIX + name)).skip(1).mapToLong(Long::parseLong).toArray();
      return new Run(numbers[0], numbers[1], numbers[2], numbers[3]);
    }

    String[] line(String firstWord) throws InterruptedException {
      for (long waitedMs = 0; waitedMs < PATIENCE_MS && process.isAlive(); waitedMs += 100) {
        String[] words = queue(firstWord).poll(100, MILLISECONDS);
        if (words != null) {
          return words;
        }
      }
      throw new AssertionError("a worker did not report " + firstWord);
    }

    private BlockingQueue<String[]> queue(String firstWord) {
      return lines.computeIfAbsent(firstWord, word -> new LinkedBlockingQueue<>());
    }

    @Override
    public void close() {
      process.destroyForcibly();
    }
  }
}

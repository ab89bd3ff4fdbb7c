package fencepost.benchmark;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import com.google.gson.Gson;
import com.google.gson.JsonObject;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * The driver command {@code cycle}, for any kind of lock. Each holder has a thread. All share one
 * client, unless the command has {@code separate_clients}.
 */
final class Cycles {
  private static final Gson JSON = new Gson();

  private final Callable<Client> connect;
  private final List<Client> clients = new ArrayList<>();
  private final ExecutorService threads = Executors.newCachedThreadPool();

  /** A client with its own connection. */
  interface Client {
    Lock lock(String resource, Duration wait, Optional<Duration> ttl);
  }

  /** The lock of one holder. */
  interface Lock {
    void acquireAndRelease() throws Exception;
  }

  Cycles(Callable<Client> connect) {
    this.connect = connect;
  }

  /** Runs commands until the input ends or one fails, and then ends the process. */
  void serve() {
    try (var input = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      System.out.println(JSON.toJson(Map.of("event", "ready")));
      for (String line = input.readLine(); line != null; line = input.readLine()) {
        System.out.println(JSON.toJson(cycle(JSON.fromJson(line, JsonObject.class))));
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  private Map<String, Object> cycle(JsonObject command) throws Exception {
    List<Lock> locks = locks(command);
    long nanos = MILLISECONDS.toNanos(command.get("duration_ms").getAsLong());
    long start = System.nanoTime();
    List<Future<Long>> counts = new ArrayList<>();
    for (Lock lock : locks) {
      counts.add(threads.submit(() -> repeat(lock, start + nanos)));
    }
    long count = 0;
    for (Future<Long> each : counts) {
      count += each.get();
    }
    long elapsed = NANOSECONDS.toMillis(System.nanoTime() - start);
    String id = command.get("id").getAsString();
    return Map.of("event", "cycled", "id", id, "count", count, "elapsed_ms", elapsed);
  }

  private List<Lock> locks(JsonObject command) throws Exception {
    String prefix = command.get("prefix").getAsString();
    boolean shared = command.get("shared").getAsBoolean();
    Duration wait = Duration.ofMillis(command.get("wait_ms").getAsLong());
    Optional<Duration> ttl =
        Optional.ofNullable(command.get("ttl_ms")).map(ms -> Duration.ofMillis(ms.getAsLong()));
    List<Lock> locks = new ArrayList<>();
    for (int n = 0; n < command.get("holders").getAsInt(); n++) {
      int client = command.has("separate_clients") ? n : 0;
      if (client == clients.size()) {
        clients.add(connect.call());
      }
      locks.add(clients.get(client).lock(shared ? prefix : prefix + n, wait, ttl));
    }
    return locks;
  }

  private static long repeat(Lock lock, long end) throws Exception {
    long count = 0;
    while (System.nanoTime() - end < 0) {
      lock.acquireAndRelease();
      count++;
    }
    return count;
  }
}

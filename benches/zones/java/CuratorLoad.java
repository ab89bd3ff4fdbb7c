package fencepost.benchmark;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.annotations.SerializedName;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessLock;
import org.apache.curator.framework.recipes.locks.InterProcessMultiLock;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * Runs the holders of ZooKeeper, with Curator's recipes. The argument is the server in their zone.
 * {@code ../load.py} describes the requests and the answers.
 */
final class CuratorLoad {
  private static final Gson JSON = new Gson();
  private static final ExecutorService THREADS = Executors.newCachedThreadPool();
  private static final String EXCLUSIVE = "exclusive";

  private record Request(
      List<String> resources,
      List<String> sides,
      int slots,
      int locks,
      @SerializedName("pause_ms") double pauseMs,
      @SerializedName("exclusive_pause_ms") double exclusivePauseMs,
      @SerializedName("work_ms") double workMs,
      @SerializedName("duration_ms") double durationMs) {}

  private record Hold(
      String resource, double requested, double granted, double finished, String side) {}

  /** Mutexes, a semaphore or one side of a shared lock. Closing the result releases it. */
  private interface Lock {
    AutoCloseable acquire() throws Exception;
  }

  private CuratorLoad() {}

  public static void main(String[] arguments) {
    try (var input = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      for (String line = input.readLine(); line != null; line = input.readLine()) {
        System.out.println(JSON.toJson(run(arguments[0], JSON.fromJson(line, Request.class))));
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }

  private static List<Hold> run(String server, Request request) throws Exception {
    List<Future<CuratorFramework>> connecting = new ArrayList<>();
    for (String resource : request.resources()) {
      String first = resource + "-first-" + connecting.size();
      String side = request.sides().get(connecting.size());
      connecting.add(THREADS.submit(() -> connect(server, first, side, request)));
    }
    List<CuratorFramework> clients = results(connecting);
    long start = System.nanoTime();
    List<Future<List<Hold>>> running = new ArrayList<>();
    for (CuratorFramework client : clients) {
      String resource = request.resources().get(running.size());
      String side = request.sides().get(running.size());
      running.add(THREADS.submit(() -> repeat(client, resource, side, request, start)));
    }
    return results(running).stream().flatMap(List::stream).toList();
  }

  private static CuratorFramework connect(
      String server, String firstResource, String side, Request request) throws Exception {
    CuratorFramework client =
        CuratorFrameworkFactory.builder()
            .connectString(server)
            .retryPolicy(new ExponentialBackoffRetry(1000, 3))
            // Otherwise, the client learns the addresses in other zones and may move there.
            .ensembleTracker(false)
            .build();
    client.start();
    client.blockUntilConnected();
    lock(client, firstResource, side, request).acquire().close();
    return client;
  }

  private static Lock lock(CuratorFramework client, String resource, String side, Request request) {
    if (!side.isEmpty()) {
      var both = new InterProcessReadWriteLock(client, "/" + resource);
      return asLock(side.equals(EXCLUSIVE) ? both.writeLock() : both.readLock());
    }
    if (request.slots() > 0) {
      return new InterProcessSemaphoreV2(client, "/" + resource, request.slots())::acquire;
    }
    List<String> paths =
        IntStream.range(0, request.locks()).mapToObj(i -> "/" + resource + "-" + i).toList();
    return asLock(
        paths.size() > 1
            ? new InterProcessMultiLock(client, paths)
            : new InterProcessMutex(client, paths.get(0)));
  }

  private static Lock asLock(InterProcessLock mutex) {
    return () -> {
      mutex.acquire();
      return mutex::release;
    };
  }

  private static List<Hold> repeat(
      CuratorFramework client, String resource, String side, Request request, long start)
      throws Exception {
    Lock lock = lock(client, resource, side, request);
    List<Hold> holds = new ArrayList<>();
    while (millisSince(start) < request.durationMs()) {
      sleepAbout(request.pauseMs());
      if (side.equals(EXCLUSIVE)) {
        sleepAbout(request.exclusivePauseMs());
      }
      double requested = millisSince(start);
      AutoCloseable held = lock.acquire();
      double granted = millisSince(start);
      sleepAbout(request.workMs());
      holds.add(new Hold(resource, requested, granted, millisSince(start), side));
      held.close();
    }
    client.close();
    return holds;
  }

  private static <T> List<T> results(List<Future<T>> tasks) throws Exception {
    List<T> results = new ArrayList<>();
    for (Future<T> task : tasks) {
      results.add(task.get());
    }
    return results;
  }

  private static double millisSince(long start) {
    return (System.nanoTime() - start) / 1e6;
  }

  /** {@code Thread.sleep} would round to milliseconds. */
  private static void sleepAbout(double millis) {
    double nanos = millis * 1e6 * ThreadLocalRandom.current().nextDouble(0.5, 1.5);
    long end = System.nanoTime() + (long) nanos;
    for (long left = (long) nanos; left > 0; left = end - System.nanoTime()) {
      LockSupport.parkNanos(left);
    }
  }
}

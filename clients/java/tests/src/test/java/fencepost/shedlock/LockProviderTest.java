package fencepost.shedlock;

import static fencepost.client.FakeCluster.eventually;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.client.FakeCluster;
import fencepost.client.FencepostClient;
import fencepost.client.Log;
import fencepost.client.MemoryCluster;
import fencepost.guard.InvalidArgumentException;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneOffset;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.support.LockException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class LockProviderTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();
  private final FencepostLockProvider provider = new FencepostLockProvider(client);

  @BeforeEach
  void useFakeClock() {
    ClockProvider.setClock(cluster.clock().withZone(ZoneOffset.UTC));
  }

  @AfterEach
  void stop() {
    cluster.close();
    ClockProvider.setClock(Clock.systemUTC());
  }

  private static LockConfiguration configuration(String name, Duration atMost, Duration atLeast) {
    return new LockConfiguration(ClockProvider.now(), name, atMost, atLeast);
  }

  private Optional<SimpleLock> tryLock() {
    return provider.lock(configuration("r", HOUR, Duration.ZERO));
  }

  private SimpleLock lock(Duration atMost, Duration atLeast) {
    return provider.lock(configuration("r", atMost, atLeast)).orElseThrow();
  }

  private static long token() {
    return FencepostLockProvider.current().token();
  }

  private void assertLockedForMinutes(long minutes) {
    cluster.advanceMinutes(minutes - 1);
    assertTrue(tryLock().isEmpty());
    cluster.advanceMinutes(1);
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void secondLockFailsUntilTheUnlock() {
    for (int i = 0; i < 3; i++) {
      SimpleLock lock = tryLock().orElseThrow();
      assertTrue(tryLock().isEmpty());
      lock.unlock();
      assertFalse(cluster.isLocked("r"));
    }
  }

  @Test
  void nestedTasksSeeTheirOwnTokens() {
    var executor = new DefaultLockingTaskExecutor(provider);
    var tokens = new ArrayList<Long>();
    Runnable record = () -> tokens.add(token());
    Runnable outer =
        () -> {
          record.run();
          executor.executeWithLock(record, configuration("inner", HOUR, Duration.ZERO));
          record.run();
        };
    executor.executeWithLock(outer, configuration("outer", HOUR, Duration.ZERO));
    assertTrue(tokens.get(0) < tokens.get(1));
    assertEquals(tokens.get(0), tokens.get(2));
    assertThrows(IllegalStateException.class, FencepostLockProvider::current);
  }

  @Test
  void retryAroundTheLockIsSkippedDuringTheMinimum() {
    var executor = new DefaultLockingTaskExecutor(provider);
    var runs = new AtomicInteger();
    Runnable failing =
        () -> {
          runs.incrementAndGet();
          throw new IllegalStateException("the database restarts");
        };
    Runnable job = () -> executor.executeWithLock(failing, configuration("r", HOUR, HOUR));
    assertThrows(IllegalStateException.class, job::run);
    job.run();
    assertEquals(1, runs.get());
  }

  @Test
  void limitBelowTheShortestTtlReleases() throws Exception {
    SimpleLock first = lock(Duration.ofMillis(50), Duration.ZERO);
    eventually(() -> !cluster.isLocked("r"));
    assertEquals(100, cluster.requests(AcquireRequest.class).get(0).getTtlMs());
    SimpleLock second = tryLock().orElseThrow();
    first.unlock();
    assertTrue(cluster.isLocked("r"));
    second.unlock();
  }

  @Test
  void taskWhoseTimeIsOverStillGetsItsLock() throws Exception {
    lock(Duration.ZERO, Duration.ZERO).unlock();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void expiredLockCannotBeExtended() throws Exception {
    SimpleLock lock = lock(Duration.ofMillis(2), Duration.ZERO);
    Thread.sleep(3);
    assertTrue(lock.extend(HOUR, Duration.ZERO).isEmpty());
    assertFalse(cluster.isLocked("r"));
    assertThrows(IllegalStateException.class, FencepostLockProvider::current);
  }

  @Test
  void renewsOnlyLeaseThatWouldEndBeforeItsLimit() throws Exception {
    SimpleLock day =
        provider.lock(configuration("day", Duration.ofHours(24), Duration.ZERO)).orElseThrow();
    SimpleLock longer = lock(Duration.ofHours(30), Duration.ZERO);
    cluster.advanceMinutes(12 * 60);
    eventually(() -> !cluster.requests(RenewRequest.class).isEmpty());
    assertEquals(
        List.of("r"),
        cluster.requests(RenewRequest.class).get(0).getItemsList().stream()
            .map(RenewItem::getResource)
            .toList());
    cluster.advanceMinutes(18 * 60);
    eventually(() -> !cluster.isLocked("r"));
    longer.unlock();
    day.unlock();
  }

  @Test
  void extensionKeepsTokenAndTtl() {
    SimpleLock lock = tryLock().orElseThrow();
    long token = token();
    cluster.advanceMinutes(50);
    // KeepAliveLockProvider extends on another thread.
    SimpleLock extended =
        CompletableFuture.supplyAsync(() -> lock.extend(Duration.ofHours(5), Duration.ZERO))
            .join()
            .orElseThrow();
    cluster.advanceMinutes(50);
    assertTrue(cluster.isLocked("r"));
    assertEquals(token, token());
    assertEquals(0, cluster.requests(RenewRequest.class).get(0).getItems(0).getTtlMs());
    extended.extend(HOUR, Duration.ZERO).orElseThrow().unlock();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void lockIsInvalidAfterExtensionOrUnlock() {
    SimpleLock lock = tryLock().orElseThrow();
    SimpleLock extended = lock.extend(HOUR, Duration.ZERO).orElseThrow();
    assertThrows(IllegalStateException.class, () -> lock.extend(HOUR, Duration.ZERO));
    assertThrows(IllegalStateException.class, lock::unlock);
    extended.unlock();
    assertThrows(IllegalStateException.class, () -> extended.extend(HOUR, Duration.ZERO));
  }

  @Test
  void earlyUnlockKeepsTheRest() {
    SimpleLock lock = lock(HOUR, Duration.ofMinutes(10));
    cluster.advanceMinutes(4);
    lock.unlock();
    assertLockedForMinutes(6);
  }

  @Test
  void extensionMovesTheMinimum() {
    tryLock().orElseThrow().extend(HOUR, Duration.ofMinutes(9)).orElseThrow().unlock();
    assertLockedForMinutes(9);
  }

  @Test
  void minimumOutlastsTheClient() {
    lock(HOUR, HOUR).unlock();
    client.close();
    assertTrue(cluster.isLocked("r"));
  }

  @Test
  void closingTheClientKeepsTheLockOfARunningTask() {
    lock(HOUR, Duration.ofMinutes(5));
    client.close();
    assertEquals(60, cluster.remainingMinutes("r"));
  }

  @Test
  void closingTheClientKeepsTheMinimumOfAnExtension() {
    SimpleLock lock = tryLock().orElseThrow().extend(HOUR, Duration.ofMinutes(9)).orElseThrow();
    client.close();
    lock.unlock();
    assertTrue(cluster.isLocked("r"));
  }

  @Test
  void extensionAndUnlockOutlastAnOutage() throws Exception {
    var hasty = cluster.client(options -> options.timeout(Duration.ofSeconds(1)));
    hasty.elect("warm").close();
    SimpleLock lock =
        new FencepostLockProvider(hasty).lock(configuration("r", HOUR, Duration.ZERO)).get();
    cluster.advanceMinutes(30);
    cluster.setOutage(true);
    SimpleLock extended = lock.extend(HOUR, Duration.ZERO).orElseThrow();
    cluster.setOutage(false);
    eventually(() -> cluster.remainingMinutes("r") == 60);
    cluster.advanceMinutes(40);
    assertTrue(cluster.isLocked("r"));

    cluster.setOutage(true);
    extended.unlock();
    cluster.setOutage(false);
    eventually(() -> !cluster.isLocked("r"));
  }

  @Test
  void lossIsLoggedOnceWhenItHappens() throws Exception {
    try (var log = new Log("fencepost.shedlock")) {
      SimpleLock lock = provider.lock(configuration("hung", HOUR, Duration.ZERO)).orElseThrow();
      cluster.advanceMinutes(60);
      log.await("the lock on hung is lost");
      lock.unlock();
      assertEquals(1, log.count("hung"));
    }
  }

  @Test
  void lossesOfManyTasksAreCountedUntilTheClientCloses() {
    try (var log = new Log("fencepost.shedlock")) {
      var locks = new ArrayList<SimpleLock>();
      for (int n = 0; n < 20; n++) {
        locks.add(0, provider.lock(configuration("many/" + n, HOUR, Duration.ZERO)).orElseThrow());
      }
      cluster.advanceMinutes(60);
      locks.forEach(SimpleLock::unlock);
      client.beginShutdown(Duration.ZERO).close();
      assertEquals(1, log.count("more warnings of this kind"));
      assertTrue(log.count("many/") <= 2);
    }
  }

  @Test
  void fakedClockInThePastAddsNoMinimum() {
    provider.lock(new LockConfiguration(Instant.now(), "r", HOUR, Duration.ZERO)).get().unlock();
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void fakedClockEndsTheMinimumInMemory() throws Exception {
    try (var memory = MemoryCluster.isolated()) {
      var own = new FencepostLockProvider(memory.client());
      SimpleLock lock = own.lock(configuration("r", HOUR, Duration.ofMinutes(5))).orElseThrow();
      assertTrue(own.lock(configuration("r", HOUR, Duration.ZERO)).isEmpty());
      cluster.advanceMinutes(5);
      lock.unlock();
      own.lock(configuration("r", HOUR, Duration.ZERO)).orElseThrow().unlock();
    }
  }

  @Test
  void shortRestIsSlept() {
    SimpleLock lock = lock(HOUR, Duration.ofMillis(90));
    long start = System.nanoTime();
    lock.unlock();
    assertTrue(System.nanoTime() - start >= MILLISECONDS.toNanos(90));
    assertFalse(cluster.isLocked("r"));
  }

  @Test
  void failuresThrowInsteadOfSkippingTheTask() {
    assertEquals(
        "lockAtLeastFor",
        assertThrows(
                InvalidArgumentException.class, () -> lock(Duration.ofDays(3), Duration.ofDays(2)))
            .field());
    client.close();
    assertThrows(LockException.class, this::tryLock);
  }

  @Test
  void contendingThreadsNeverOverlap() throws Exception {
    var inside = new AtomicInteger();
    Callable<Void> contender =
        () -> {
          for (int i = 0; i < 20; i++) {
            Optional<SimpleLock> lock = tryLock();
            if (lock.isPresent()) {
              assertEquals(1, inside.incrementAndGet());
              Thread.sleep(2);
              inside.decrementAndGet();
              lock.get().unlock();
            }
          }
          return null;
        };
    ExecutorService pool = Executors.newCachedThreadPool();
    for (Future<Void> result : pool.invokeAll(Collections.nCopies(4, contender))) {
      result.get();
    }
    pool.shutdown();
    assertFalse(cluster.requests(ReleaseRequest.class).isEmpty());
  }
}

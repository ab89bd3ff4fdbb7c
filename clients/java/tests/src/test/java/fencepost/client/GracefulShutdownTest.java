package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.shedlock.FencepostLockProvider;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class GracefulShutdownTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  @Test
  void renewsUntilTheWorkEnds() throws Exception {
    Lease lease = client.hold("r", HOUR);
    var closed = CompletableFuture.runAsync(client.beginShutdown(Duration.ofHours(1))::close);
    cluster.advanceMinutes(25);
    eventually(() -> cluster.remainingMinutes("r") == 60);
    client.hold("nested").close();
    assertFalse(closed.isDone());
    lease.close();
    closed.get();
    assertFalse(cluster.isLocked("r"));
    assertThrows(ClientClosedException.class, () -> client.hold("r"));
  }

  @Test
  void revokedJobIsAwaited() throws Exception {
    client.hold("job", HOUR.withAtMost(Duration.ofHours(1))).lose(Loss.REVOKED);
    Deadline end = Deadline.after(200);
    GracefulShutdown shutdown = client.beginShutdown(Duration.ofMillis(250));
    shutdown.awaitJobs();
    assertTrue(end.hasPassed());
    shutdown.close();
    assertTrue(cluster.isLocked("job"));
  }

  @Test
  void leasesLastUntilTheClientClosesAndThenExpire() throws Exception {
    Lease running = client.hold("running", HOUR);
    Lease stopping = client.hold("stopping", HOUR);
    GracefulShutdown shutdown = client.beginShutdown(Duration.ZERO);
    shutdown.awaitJobs();
    stopping.close();
    shutdown.close();
    assertThrows(LeaseLostException.class, running::check);
    assertTrue(cluster.isLocked("running"));
    assertFalse(cluster.isLocked("stopping"));
  }

  @Test
  void failedExtensionDoesNotReleaseARunningJob() throws Exception {
    var job = new LockConfiguration(ClockProvider.now(), "job", Duration.ofHours(1), Duration.ZERO);
    var lock = new FencepostLockProvider(client).lock(job).orElseThrow();
    client.renewer.findHeld(any -> true).orElseThrow().abandon();
    assertTrue(lock.extend(Duration.ofHours(1), Duration.ZERO).isEmpty());
    assertTrue(cluster.isLocked("job"));
  }
}

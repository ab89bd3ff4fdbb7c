package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class AcquisitionTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final HoldOptions LONG = HoldOptions.defaults().withTtl(HOUR).withWait(HOUR);
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  private List<AcquireRequest> acquires() {
    return cluster.requests(AcquireRequest.class);
  }

  private AcquireRequest lastAcquire() {
    return acquires().getLast();
  }

  @Test
  void renewsSlowGrantFirst() throws Exception {
    var minutes = new AtomicInteger(61);
    cluster.on(
        AcquireRequest.class,
        request -> {
          cluster.advanceMinutes(minutes.getAndSet(0));
          return null;
        });
    client.hold("r", LONG).check();
    assertFalse(cluster.requests(RenewRequest.class).isEmpty());
  }

  @Test
  void closingWithdrawsWaitersAndLeavesTheLockOfItsCaller() throws Exception {
    Lease lease = client.hold("held", LONG);
    cluster.on(AcquireRequest.class, request -> FakeCluster.SILENCE);
    var election = new FutureTask<>(() -> client.elect("r"));
    new Thread(election).start();
    eventually(() -> lastAcquire().getResource().equals("r"));
    client.close();
    assertTrue(cluster.isLocked("held"));
    assertEquals("r", cluster.requests(WithdrawRequest.class).get(0).getResource());
    assertInstanceOf(
        ClientClosedException.class,
        assertThrows(ExecutionException.class, election::get).getCause());
    assertThrows(LeaseLostException.class, lease::close);
    assertThrows(ClientClosedException.class, () -> client.hold("r"));
  }
}

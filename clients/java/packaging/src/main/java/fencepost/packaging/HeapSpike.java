package fencepost.packaging;

import fencepost.client.FencepostClient;
import fencepost.client.HoldOptions;
import fencepost.client.Lease;
import fencepost.client.LeaseLostException;
import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** Fills the heap for longer than the time between two renewals. Run it with a small heap. */
public final class HeapSpike {
  private static final Duration TTL = Duration.ofSeconds(6);
  private static Object[] ballast;

  private HeapSpike() {}

  /** Exits with 0 only if the client has kept its promises. */
  public static void main(String[] arguments) throws Exception {
    var options = HoldOptions.defaults().withTtl(TTL);
    try (var client = FencepostClient.fromEnv()) {
      Lease leader = client.elect("spike/leader", options);
      var reported = new CountDownLatch(1);
      leader.onLost(loss -> reported.countDown());
      client.hold("spike/warm").close();
      Lease closed = client.hold("spike/closed", options.withTtl(Duration.ofHours(1)));

      fillHeap(TTL.toNanos() / 2);
      try {
        closed.close();
      } catch (OutOfMemoryError expected) {
        // The client releases it later.
      }
      ballast = null;

      client.hold("spike/closed", Duration.ofMinutes(1)).close();
      Lease later = client.elect("spike/later", options);
      Thread.sleep(TTL.toMillis() + 1_000);
      later.close();
      // This asks the cluster, because a check would itself report the loss.
      if (client.inspect("spike/leader").holder().isEmpty()
          && !reported.await(1, TimeUnit.MINUTES)) {
        throw new AssertionError("the lease was neither renewed nor reported as lost");
      }
      try {
        leader.close();
        System.out.println("the lease was renewed");
      } catch (LeaseLostException loss) {
        System.out.println("the loss was reported");
      }
    }
  }

  private static void fillHeap(long nanos) throws InterruptedException {
    Thread.sleep(1); // Linking this call needs memory.
    long start = System.nanoTime();
    while (System.nanoTime() - start < nanos) {
      try {
        while (true) {
          ballast = new Object[] {ballast};
        }
      } catch (OutOfMemoryError expected) {
        Thread.sleep(100);
      }
    }
  }
}

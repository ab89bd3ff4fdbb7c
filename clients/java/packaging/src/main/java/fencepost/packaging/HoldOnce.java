package fencepost.packaging;

import fencepost.client.FencepostClient;
import fencepost.shedlock.FencepostLockProvider;
import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.LockConfiguration;

/** Takes one lock through all four artifacts. */
public final class HoldOnce {
  private HoldOnce() {}

  /** Exits with 0 only if it has held the lock. */
  public static void main(String[] arguments) {
    try (var client = FencepostClient.fromEnv()) {
      var job =
          new LockConfiguration(Instant.now(), "app/jar", Duration.ofMinutes(5), Duration.ZERO);
      var lock = new FencepostLockProvider(client).lock(job).orElseThrow();
      System.out.println("token " + FencepostLockProvider.current().token());
      lock.unlock();
    }
  }
}

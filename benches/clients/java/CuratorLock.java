package fencepost.benchmark;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * Measures Curator's {@code InterProcessMutex}. {@code LOCK_SERVER} is the leader.
 *
 * <p>A free lock takes three calls: it creates a node, lists its siblings, and deletes the node.
 */
final class CuratorLock {
  private CuratorLock() {}

  public static void main(String[] arguments) {
    new Cycles(CuratorLock::connect).serve();
  }

  private static Cycles.Client connect() throws InterruptedException {
    CuratorFramework client =
        CuratorFrameworkFactory.builder()
            .connectString(System.getenv("LOCK_SERVER"))
            .retryPolicy(new ExponentialBackoffRetry(1000, 3))
            // Otherwise, the client learns the addresses of the followers and may move there.
            .ensembleTracker(false)
            .build();
    client.start();
    client.blockUntilConnected();
    return (resource, wait, ttl) -> {
      var mutex = new InterProcessMutex(client, "/" + resource);
      return () -> {
        if (!mutex.acquire(wait.toMillis(), MILLISECONDS)) {
          throw new IllegalStateException(resource + " was not granted");
        }
        mutex.release();
      };
    };
  }
}

package fencepost.benchmark;

import fencepost.client.ClientOptions;
import fencepost.client.FencepostClient;
import fencepost.client.HoldOptions;

/** Measures the Java client. Unlike the driver of the conformance suite, it can have several. */
final class FencepostLock {
  private FencepostLock() {}

  public static void main(String[] arguments) {
    new Cycles(FencepostLock::connect).serve();
  }

  private static Cycles.Client connect() {
    FencepostClient client = FencepostClient.create(ClientOptions.fromEnv());
    return (resource, wait, ttl) -> {
      HoldOptions waiting = HoldOptions.defaults().withWait(wait);
      HoldOptions options = ttl.map(waiting::withTtl).orElse(waiting);
      return () -> client.hold(resource, options).close();
    };
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.opentelemetry.api.baggage.Baggage;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;

@Timeout(300)
@EnabledIfSystemProperty(
    named = "test.node",
    matches = ".+",
    disabledReason = "`.ci/clients/java traced` starts its node")
class RealNodeTest {
  private static ClientOptions options() {
    return ClientOptions.defaults()
        .endpoints(System.getProperty("test.node"))
        .timeout(Duration.ofMinutes(1));
  }

  @Test
  void registerAnswersAsInMemory() throws Exception {
    try (var client = FencepostClient.create(options())) {
      AdmitTest.assertRegister(client);
    }
  }

  @Test
  void waiterAndWatchDelayNoRenewal() throws Exception {
    for (boolean singleCalls : List.of(false, true)) {
      var renewals = new CountDownLatch(4); // They take longer than the TTL.
      Listener counter =
          event -> {
            if (event.kind() == Event.Kind.RENEWED) {
              renewals.countDown();
            }
          };
      try (var client =
          FencepostClient.create(options().singleCalls(singleCalls).listener(counter))) {
        Lease lease = client.hold("job", HoldOptions.defaults().withTtl(Duration.ofSeconds(4)));
        Holders holders = client.holders("job");
        var first = holders.next();
        var watch = new FutureTask<>(holders::next);
        var waiter = new FutureTask<>(() -> client.elect("job"));
        Threads.daemon("watch", watch).start();
        Threads.daemon("waiter", waiter).start();
        eventually(() -> renewals.getCount() == 0 || !lease.isHeld());
        assertFalse(watch.isDone() || waiter.isDone());
        lease.close();
        try (Lease next = waiter.get()) {
          assertTrue(next.token() > lease.token());
          assertNotEquals(first, watch.get());
        }
      }
    }
  }

  @Test
  void baggageOfTheCallerBreaksNoCall() throws Exception {
    var scope =
        Baggage.builder()
            .put("a", "x".repeat(4_000))
            .put("b", "x".repeat(4_000))
            .build()
            .makeCurrent();
    try (scope;
        var client = FencepostClient.create(options().timeout(Duration.ofSeconds(20)))) {
      client.hold("baggage").close();
      assertTrue(client.holders("baggage").next().isEmpty());
    }
  }
}

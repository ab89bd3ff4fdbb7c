package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.Predicate;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class ClaimsTest {
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));
  private final FakeCluster cluster = new FakeCluster();
  private final FencepostClient client = cluster.client();

  @AfterEach
  void stop() {
    cluster.close();
  }

  /** Makes each grant need a claim, and fills the calls for single claims with stuck ones. */
  private void startStuckClaims(Predicate<RenewRequest> isDenied) throws InterruptedException {
    cluster.script =
        call -> {
          if (call.request() instanceof AcquireRequest request) {
            var response = cluster.acquire(request);
            response.getGrantedBuilder().setReplayed(true);
            return response;
          }
          if (call.request() instanceof RenewRequest request) {
            if (has(request, "stuck/")) {
              return FakeCluster.error(
                  Status.RESOURCE_EXHAUSTED, Map.of("retry_after_ms", "60000"));
            }
            return isDenied.test(request)
                ? FakeCluster.error(Status.PERMISSION_DENIED, Map.of())
                : null;
          }
          return null;
        };
    hold("stuck/", Claims.OWN_CALLS_MAX);
    eventually(() -> renewals("stuck/").size() >= Claims.OWN_CALLS_MAX);
    cluster.commitMs = 200;
  }

  private static boolean has(RenewRequest request, String prefix) {
    return request.getItemsList().stream().anyMatch(item -> item.getResource().startsWith(prefix));
  }

  private List<RenewRequest> renewals(String prefix) {
    return cluster.requests(RenewRequest.class).stream().filter(it -> has(it, prefix)).toList();
  }

  private List<FutureTask<Lease>> hold(String prefix, int count) {
    var holds =
        IntStream.range(0, count)
            .mapToObj(n -> new FutureTask<>(() -> client.hold(prefix + n, HOUR)))
            .toList();
    holds.forEach(hold -> Threads.daemon("holder", hold).start());
    return holds;
  }

  @Test
  void manyClaimsShareCalls() throws Exception {
    startStuckClaims(request -> false);
    for (var hold : hold("r/", 100)) {
      hold.get().check();
    }
    assertTrue(renewals("r/").size() < 50, renewals("r/").size() + " calls");
  }

  @Test
  void refusalOfASharedCallFailsOnlyTheClaimThatCausedIt() throws Exception {
    startStuckClaims(request -> has(request, "r/39"));
    var holds = hold("r/", 40);
    for (var hold : holds.subList(0, 39)) {
      hold.get().check();
    }
    Throwable failure = assertThrows(ExecutionException.class, holds.get(39)::get).getCause();
    assertEquals(
        Status.Code.PERMISSION_DENIED, assertInstanceOf(CallFailedException.class, failure).code());
  }
}

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.ClusterOuterClass.StatusResponse;
import io.grpc.Context;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * Asks all endpoints for their cluster: before the first call, and after a response from another.
 */
final class Discovery {
  private static final long STRAGGLER_MS = 200;

  /** The status of a member of any cluster, or a failure. */
  private record Reply(Node node, StatusResponse status, CallFailedException failure) {}

  private static final Reply LAST = new Reply(null, null, null);

  private final KnownCluster cluster;
  private final Router router;
  private final Lock running = new ReentrantLock();

  Discovery(KnownCluster cluster, Router router) {
    this.cluster = cluster;
    this.router = router;
  }

  /**
   * Makes one attempt to verify the cluster, unless it is verified. Concurrent calls share a
   * success.
   */
  void verify(Context context, long timeoutMs) throws InterruptedException {
    if (!running.tryLock(timeoutMs, MILLISECONDS)) {
      throw new CallFailedException(Status.DEADLINE_EXCEEDED, "no endpoint has answered");
    }
    try {
      if (!cluster.isVerified()) {
        Map<Node, StatusResponse> members = askAll(context, timeoutMs);
        Node first =
            members.keySet().stream()
                .min(Comparator.comparing(router.nodes()::indexOf))
                .orElseThrow();
        // Other threads use the current node as soon as the cluster is verified.
        router.answered(first, members.get(first).getHeader());
        cluster.verify(members);
      }
    } finally {
      running.unlock();
    }
  }

  private Map<Node, StatusResponse> askAll(Context context, long timeoutMs)
      throws InterruptedException {
    var replies = new LinkedBlockingQueue<Reply>();
    all(router.endpoints.stream().map(each -> ask(each, context, timeoutMs, replies::add)))
        .whenComplete((done, error) -> replies.add(LAST));
    var members = new LinkedHashMap<Node, StatusResponse>();
    var failures = new ArrayList<CallFailedException>();
    Deadline end = Deadline.after(Limits.FOREVER_MS);
    Reply reply;
    while ((reply = replies.poll(end.remainingMs(), MILLISECONDS)) != null && reply != LAST) {
      if (reply.failure != null) {
        failures.add(reply.failure);
      } else if (reply.status.getHeader().getClusterId().equals(cluster.id())) {
        // The other cluster has only taken over an address of this one.
        return Map.of(reply.node, reply.status);
      } else if (!cluster.isConfirmed(reply.node)) {
        String why = " belongs to another cluster, and DNS has not confirmed the address";
        failures.add(new CallFailedException(Status.UNAVAILABLE, reply.node + why));
      } else {
        // Before a known cluster counts as gone, its nodes get the whole timeout.
        if (members.isEmpty() && cluster.id().isEmpty()) {
          end = Deadline.after(STRAGGLER_MS);
        }
        members.put(reply.node, reply.status);
      }
    }
    if (members.isEmpty()) {
      // A timeout goes before other transient failures, because it makes the next timeout longer.
      throw failures.stream()
          .min(
              Comparator.comparing(CallFailedException::isRetryable)
                  .thenComparing(failure -> failure.code() != Status.Code.DEADLINE_EXCEEDED))
          .orElseGet(() -> new CallFailedException(Status.UNAVAILABLE, "no address is known"));
    }
    return members;
  }

  /** Asks the nodes of an endpoint. It waits for a lookup only if none is known. */
  private static CompletableFuture<Void> ask(
      Endpoint endpoint, Context context, long timeoutMs, Consumer<Reply> replies) {
    CompletableFuture<Void> lookup = endpoint.refresh(Router.LOOKUP_AGE_FAILING_MS).copy();
    if (!endpoint.nodes().isEmpty()) {
      lookup.complete(null);
    }
    // Closing the client must not wait for DNS.
    Context.CancellationListener stop = cancelled -> lookup.complete(null);
    context.addListener(stop, Runnable::run);
    return lookup
        .completeOnTimeout(null, timeoutMs, MILLISECONDS)
        .thenCompose(
            done -> {
              context.removeListener(stop);
              return all(
                  endpoint.nodes().stream()
                      .map(node -> ask(node, context, timeoutMs).thenAccept(replies)));
            });
  }

  private static CompletableFuture<Reply> ask(Node node, Context context, long timeoutMs) {
    return node.status(context, timeoutMs)
        .handle(
            (status, error) -> {
              if (error != null) {
                return new Reply(node, null, CallFailedException.of(node, error));
              }
              if (!status.getHeader().getClusterId().isEmpty()) {
                return new Reply(node, status, null);
              }
              String why = node + " is not part of a cluster: " + status.getHeader().getWhyNoPart();
              return new Reply(node, null, new CallFailedException(Status.UNAVAILABLE, why));
            });
  }

  private static CompletableFuture<Void> all(Stream<CompletableFuture<Void>> futures) {
    return CompletableFuture.allOf(futures.toArray(CompletableFuture<?>[]::new));
  }
}

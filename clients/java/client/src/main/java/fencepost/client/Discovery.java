package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.ClusterOuterClass.StatusResponse;
import io.grpc.Context;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;

/**
 * Asks all endpoints for their cluster: before the first call, and after a response from another.
 */
final class Discovery {
  private static final long STRAGGLER_MS = 200;

  private final List<Node> nodes;
  private final KnownCluster cluster;
  private final Router router;
  private final Lock running = new ReentrantLock();

  Discovery(List<Node> nodes, KnownCluster cluster, Router router) {
    this.nodes = nodes;
    this.cluster = cluster;
    this.router = router;
  }

  /**
   * Makes one attempt to verify the cluster, unless it is verified. Concurrent calls share a
   * success.
   */
  void verify(Context context, long timeoutMs) throws InterruptedException {
    if (cluster.isVerified()) {
      return;
    }
    if (!running.tryLock(timeoutMs, MILLISECONDS)) {
      throw new CallFailedException(Status.DEADLINE_EXCEEDED, "no endpoint has answered");
    }
    try {
      if (!cluster.isVerified()) {
        Map<Node, StatusResponse> members = askAll(context, timeoutMs);
        Node first = nodes.stream().filter(members::containsKey).findFirst().orElseThrow();
        router.answered(first, members.get(first).getHeader(), members.keySet());
        cluster.verify(members);
      }
    } finally {
      running.unlock();
    }
  }

  private Map<Node, StatusResponse> askAll(Context context, long timeoutMs)
      throws InterruptedException {
    record Reply(Node node, StatusResponse status, Throwable error) {}
    var replies = new LinkedBlockingQueue<Reply>();
    for (Node node : nodes) {
      node.status(context, timeoutMs)
          .whenComplete((status, error) -> replies.add(new Reply(node, status, error)));
    }
    var members = new LinkedHashMap<Node, StatusResponse>();
    var failures = new ArrayList<CallFailedException>();
    Deadline end = Deadline.after(Limits.FOREVER_MS);
    while (members.size() + failures.size() < nodes.size()) {
      Reply reply = replies.poll(end.remainingMs(), MILLISECONDS);
      if (reply == null) {
        break;
      }
      if (reply.error != null) {
        failures.add(CallFailedException.of(reply.node, reply.error));
      } else if (reply.status.getHeader().getClusterId().isEmpty()) {
        failures.add(
            new CallFailedException(
                Status.UNAVAILABLE,
                reply.node.address()
                    + " is not part of a cluster: "
                    + reply.status.getHeader().getWhyNoPart()));
      } else {
        // Before a known cluster counts as gone, its nodes get the whole timeout.
        if (members.isEmpty() && cluster.id().isEmpty()) {
          end = Deadline.after(STRAGGLER_MS);
        }
        members.put(reply.node, reply.status);
      }
    }
    if (members.isEmpty()) {
      throw failures.stream()
          .filter(failure -> !failure.isRetryable())
          .findFirst()
          .orElse(failures.get(failures.size() - 1));
    }
    return members;
  }
}

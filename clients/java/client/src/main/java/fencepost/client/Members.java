package fencepost.client;

import fencepost.v1.ClusterOuterClass.Member;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Follows the members of the cluster, so that a client outlives the machines of its endpoints.
 *
 * <p>It begins only when an endpoint has answered as the member that advertises this endpoint. A
 * proxy never does, so the client cannot bypass one.
 *
 * <p>Other threads only leave notes. One worker at a time acts on them, and waits for no call.
 */
final class Members {
  private static final long ASK_INTERVAL_MS = 60_000;
  private static final long ASK_INTERVAL_MIN_MS = 1_000;
  private static final long CHECK_INTERVAL_MS = 5_000;

  /** Leaves a busy machine time for a handshake. */
  private static final long STATUS_MS = 4_000;

  private final boolean enabled;
  private final KnownCluster cluster;
  private final Router router;
  private final Threads threads;
  private final Warnings warnings;
  private final Map<Node, StatusResponse> received = new ConcurrentHashMap<>();
  private final AtomicBoolean working = new AtomicBoolean();
  private final Runnable worker = this::work;
  private volatile boolean following;
  private volatile boolean used;
  private volatile boolean doubted;
  private volatile Deadline nextAsk = Deadline.after(0);
  private volatile Deadline earliestAsk = Deadline.after(0);

  // Only the worker uses these.
  private final Map<Endpoint, RateLimit> checks = new HashMap<>();
  private String clusterId = "";
  private long appliedIndex;
  private boolean warned;

  Members(
      boolean enabled, KnownCluster cluster, Router router, Threads threads, Warnings warnings) {
    this.enabled = enabled;
    this.cluster = cluster;
    this.router = router;
    this.threads = threads;
    this.warnings = warnings;
  }

  /** Notes that the client has a call or a lease. An idle client does not ask for the members. */
  void noteUse() {
    used = true;
  }

  void noteFailure() {
    doubted = true;
  }

  void noteLeader(String address) {
    if (following && !address.isEmpty() && !router.knows(address)) {
      doubted = true;
    }
  }

  void noteStatus(Node node, StatusResponse status) {
    if (enabled && (following || status.getMembersCount() > 0)) {
      received.put(node, status);
    }
  }

  /** Returns false for a learned address of another cluster, which the router then skips. */
  boolean check(Node node, ResponseHeader header) {
    if (!router.isLearned(node)) {
      return true;
    }
    boolean isOfCluster = header.getClusterId().equals(cluster.id());
    node.isChecked = isOfCluster;
    return isOfCluster;
  }

  void tick() {
    if (cluster.isVerified()
        && (!received.isEmpty() || mustAsk())
        && !working.getAndSet(true)
        && !threads.tryWork(worker)) {
      working.set(false);
    }
  }

  private boolean mustAsk() {
    return following && (doubted ? earliestAsk.hasPassed() : used && nextAsk.hasPassed());
  }

  private void work() {
    try {
      if (!clusterId.equals(cluster.id())) {
        clusterId = cluster.id();
        following = false;
        appliedIndex = 0;
        router.learn(List.of());
      }
      for (Node node : received.keySet()) {
        read(node, received.remove(node));
      }
      router.leaveDroppedNode();
      if (mustAsk()) {
        doubted = false;
        used = false;
        earliestAsk = Deadline.after(ASK_INTERVAL_MIN_MS);
        nextAsk = Deadline.after(ASK_INTERVAL_MS);
        ask(router.current());
      }
      checkLearned();
    } finally {
      working.set(false);
    }
  }

  private void read(Node node, StatusResponse status) {
    ResponseHeader header = status.getHeader();
    if (!check(node, header) || !header.getClusterId().equals(clusterId)) {
      return;
    }
    following |= !router.isLearned(node) && advertises(status, node.endpoint);
    if (following && header.getWhyNoPart().isEmpty() && status.getAppliedIndex() >= appliedIndex) {
      appliedIndex = status.getAppliedIndex();
      nextAsk = Deadline.after(ASK_INTERVAL_MS);
      follow(status.getMembersList().stream().map(Member::getClientAddress).toList());
    }
  }

  private static boolean advertises(StatusResponse status, String endpoint) {
    return status.getMembersList().stream()
        .filter(member -> member.getNodeId() == status.getHeader().getNodeId())
        .anyMatch(member -> member.getClientAddress().equalsIgnoreCase(endpoint));
  }

  private void follow(List<String> addresses) {
    List<String> others =
        addresses.stream()
            .filter(ClientOptions::isHostAndPort)
            .filter(address -> router.endpoints.stream().noneMatch(it -> it.isAt(address)))
            .distinct()
            .toList();
    router.learn(others);
    List<String> former =
        router.endpoints.stream()
            .filter(endpoint -> addresses.stream().noneMatch(endpoint::isAt))
            .map(endpoint -> endpoint.address)
            .toList();
    // A member whose address is not known yet may be one of the endpoints.
    if (!warned && !others.isEmpty() && !former.isEmpty() && !addresses.contains("")) {
      warned = true;
      warnings.add(
          ("the endpoints are outdated: no member has the address %s; the client follows the"
                  + " members until it restarts, so set its endpoints to %s")
              .formatted(String.join(" or ", former), String.join(",", addresses)));
    }
  }

  /** Asks the learned addresses that are not in use for their cluster. */
  private void checkLearned() {
    List<Endpoint> learned = router.learned();
    checks.keySet().retainAll(learned);
    for (Endpoint endpoint : learned) {
      if (checks.computeIfAbsent(endpoint, key -> new RateLimit(CHECK_INTERVAL_MS)).allows()) {
        endpoint
            .refresh(CHECK_INTERVAL_MS)
            .thenRun(() -> endpoint.nodes().stream().filter(n -> !n.isChecked).forEach(this::ask));
      }
    }
  }

  private void ask(Node node) {
    node.status(STATUS_MS).thenAccept(status -> noteStatus(node, status));
  }
}

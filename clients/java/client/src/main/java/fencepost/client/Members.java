package fencepost.client;

import static java.util.stream.Collectors.joining;

import fencepost.v1.ClusterOuterClass.Member;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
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

  /** How long the other endpoints get to answer, in case they are aliases or proxies. */
  private static final long WARNING_DELAY_MS = 1_000;

  private final boolean enabled;
  private final KnownCluster cluster;
  private final Router router;
  private final Threads threads;
  private final Warnings warnings;
  private final Map<Node, StatusResponse> received = new ConcurrentHashMap<>();
  private final Set<Node> asked = ConcurrentHashMap.newKeySet();
  private final AtomicBoolean working = new AtomicBoolean();
  private final Runnable worker = this::work;
  private volatile boolean following;
  private volatile boolean used;
  private volatile boolean doubted;
  private volatile Deadline nextAsk = Deadline.after(0);
  private volatile Deadline earliestAsk = Deadline.after(0);

  /** Null unless a warning is pending. */
  private volatile Deadline warning;

  // Only the worker uses these.
  private final Map<String, Long> answeredAs = new HashMap<>();
  private List<Member> members = List.of();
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
    Deadline pending = warning;
    if (cluster.isVerified()
        && (!received.isEmpty() || mustAsk() || (pending != null && pending.hasPassed()))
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
        members = List.of();
        answeredAs.clear();
        router.learn(List.of());
      }
      for (Node node : received.keySet()) {
        read(node, received.remove(node));
      }
      markOutdated();
      warnIfOutdated();
      router.leaveDroppedNode();
      if (mustAsk()) {
        doubted = false;
        used = false;
        earliestAsk = Deadline.after(ASK_INTERVAL_MIN_MS);
        nextAsk = Deadline.after(ASK_INTERVAL_MS);
        router.nodes().forEach(this::ask); // Any of them may have left.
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
    if (!router.isLearned(node) && header.getWhyNoPart().isEmpty()) {
      answeredAs.put(node.endpoint, header.getNodeId());
    }
    following |= !router.isLearned(node) && advertises(status, node.endpoint);
    if (following && header.getWhyNoPart().isEmpty() && status.getAppliedIndex() >= appliedIndex) {
      appliedIndex = status.getAppliedIndex();
      nextAsk = Deadline.after(ASK_INTERVAL_MS);
      members = status.getMembersList();
      follow(members.stream().map(Member::getClientAddress).toList());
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
  }

  private boolean leadsTo(Endpoint endpoint, Member member) {
    return endpoint.isAt(member.getClientAddress())
        || Long.valueOf(member.getNodeId()).equals(answeredAs.get(endpoint.address));
  }

  private void markOutdated() {
    List<Endpoint> outdated =
        router.endpoints.stream()
            .filter(it -> !members.isEmpty() && members.stream().noneMatch(m -> leadsTo(it, m)))
            .toList();
    for (Endpoint endpoint : outdated) {
      // A proxy that has answered as a former member now leads to another one.
      if (answeredAs.remove(endpoint.address) != null
          && !router.outdated.contains(endpoint.address)) {
        endpoint.nodes().forEach(this::ask);
      }
    }
    router.outdated = outdated.stream().map(endpoint -> endpoint.address).toList();
  }

  private void warnIfOutdated() {
    List<Member> listed = members.stream().filter(m -> !m.getClientAddress().isEmpty()).toList();
    if (warned
        || router.outdated.isEmpty()
        || listed.stream()
            .allMatch(m -> router.endpoints.stream().anyMatch(it -> leadsTo(it, m)))) {
      warning = null;
    } else if (warning == null) {
      warning = Deadline.after(WARNING_DELAY_MS);
    } else if (warning.hasPassed()) {
      warned = true;
      warning = null;
      warnings.add(
          ("the endpoints are outdated: no member has the address %s; the client follows the"
                  + " members until it restarts, so set its endpoints to %s")
              .formatted(
                  String.join(" or ", router.outdated),
                  listed.stream().map(Member::getClientAddress).collect(joining(","))));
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
    if (!asked.contains(node)) {
      var response = node.status(STATUS_MS);
      asked.add(node);
      response
          .whenComplete((status, error) -> asked.remove(node))
          .thenAccept(status -> noteStatus(node, status));
    }
  }
}

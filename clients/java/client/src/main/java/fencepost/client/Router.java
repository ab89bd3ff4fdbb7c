package fencepost.client;

import static java.util.stream.Collectors.joining;

import fencepost.v1.IssuerOuterClass.ResponseHeader;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.stream.Stream;

/** Chooses the node for the next attempt. */
final class Router {
  /** How old the last lookup of a name may be while calls fail. */
  static final long LOOKUP_AGE_FAILING_MS = 1_000;

  private static final long LOOKUP_AGE_MS = 10_000;

  /** How long to ignore hints to a node that has failed. Others may not have noticed it yet. */
  private static final long AVOID_MS = 5_000;

  /**
   * When a call may try an outdated endpoint, and how often the client does. Machines that are gone
   * drop packets, and a timeout at each would outlast a lease.
   */
  private static final int OUTDATED_AFTER_ROUNDS = 4;

  private static final long OUTDATED_INTERVAL_MS = 5_000;

  private static final Deadline PASSED = Deadline.after(0);

  /** The node that follows another, and how many take turns. */
  record Turn(Node next, int roundLength) {}

  /** The configured endpoints. */
  final List<Endpoint> endpoints;

  private final Set<String> configured;
  private final Function<String, Endpoint> newEndpoint;

  /** The addresses of the other {@link Members}. */
  private volatile List<Endpoint> learned = List.of();

  /** The configured endpoints that lead to no member. */
  volatile List<String> outdated = List.of();

  private final RateLimit outdatedTurns = new RateLimit(OUTDATED_INTERVAL_MS);
  private boolean closed;

  /** Null until a node has answered. */
  private final AtomicReference<Node> current = new AtomicReference<>();

  /** The address in the newest hint. */
  private volatile String leader = "";

  /** The node that has sent this hint, if it named itself. A proxy has another address. */
  private volatile Node answeredAsLeader;

  final Channels channels;
  private volatile Deadline failing = PASSED;

  Router(List<String> addresses, Channels channels, Endpoint.Resolver resolver, Threads threads) {
    this.channels = channels;
    configured = Set.copyOf(addresses);
    newEndpoint = address -> new Endpoint(address, channels, resolver, threads, this::isInUse);
    endpoints = addresses.stream().map(newEndpoint).toList();
  }

  List<Endpoint> learned() {
    return learned;
  }

  /** Replaces the learned endpoints. Those that remain keep their connections. */
  synchronized void learn(List<String> addresses) {
    if (closed) {
      return;
    }
    List<Endpoint> before = learned;
    learned =
        addresses.stream()
            .map(address ->
                before.stream()
                    .filter(it -> it.address.equals(address))
                    .findAny()
                    .orElseGet(() -> newEndpoint.apply(address)))
            .toList();
    before.stream().filter(endpoint -> !learned.contains(endpoint)).forEach(Endpoint::close);
  }

  boolean isLearned(Node node) {
    return !configured.contains(node.endpoint);
  }

  /** Returns whether the node leads to no member, while another one does. */
  boolean isOutdated(Node node) {
    return leadsToNoMember(node) && !nodes().stream().allMatch(this::leadsToNoMember);
  }

  private boolean leadsToNoMember(Node node) {
    return outdated.contains(node.endpoint);
  }

  boolean knows(String address) {
    Node node = current();
    return (node != null && node.isAt(address))
        || nodes().stream().anyMatch(other -> other.isAt(address));
  }

  void leaveDroppedNode() {
    Node node = current();
    if (node != null && isLearned(node) && !nodes().contains(node)) {
      failed(node, 0);
    }
  }

  private Stream<Endpoint> all() {
    return Stream.concat(endpoints.stream(), learned.stream());
  }

  Node current() {
    return current.get();
  }

  /** Lists IPv6 addresses last, so that the two addresses of a machine are not tried in a row. */
  List<Node> nodes() {
    return all()
        .flatMap(endpoint -> endpoint.nodes().stream())
        .filter(node -> node.isChecked || !isLearned(node))
        .sorted(Comparator.comparing(node -> node.address.startsWith("[")))
        .toList();
  }

  /** Stays at the node that has answered, unless it names another as the leader. */
  void answered(Node node, ResponseHeader header) {
    leader = header.getLeader().getAddress();
    answeredAsLeader = isFromLeader(header) ? node : null;
    current.set(node.isAt(leader) ? node : usableLeader().orElse(node));
    failing = PASSED;
    endpoints.forEach(endpoint -> endpoint.refresh(LOOKUP_AGE_MS));
  }

  static boolean isFromLeader(ResponseHeader header) {
    return header.getNodeId() != 0 && header.getNodeId() == header.getLeader().getNodeId();
  }

  boolean isLeader(Node node) {
    return node == answeredAsLeader || node.isAt(leader);
  }

  private Optional<Node> usableLeader() {
    return nodes().stream()
        .filter(node -> node.isAt(leader) && node.avoided.hasPassed() && node.isUsable())
        .findFirst();
  }

  /** Leaves an overloaded node unless it is the leader, to which any other would only forward. */
  void overloaded(Node node) {
    if (!isLeader(node)) {
      current.compareAndSet(node, usableLeader().orElseGet(() -> after(node).next));
    }
  }

  /** Moves to the next node. Calls that fail together move only once. */
  Turn failed(Node node, int failedRounds) {
    node.avoided = Deadline.after(AVOID_MS);
    Turn turn = after(node);
    List<Node> former = ringAfter(node).stream().filter(this::isOutdated).toList();
    if (failedRounds >= OUTDATED_AFTER_ROUNDS && !former.isEmpty() && outdatedTurns.allows()) {
      Node next = Collections.max(former, Comparator.comparing(other -> other.avoided.elapsedMs()));
      turn = new Turn(next, turn.roundLength);
    }
    current.compareAndSet(node, turn.next);
    return turn;
  }

  /** Returns the turn after that of a node, without moving any calls. */
  Turn after(Node node) {
    List<Node> ring = ringAfter(node);
    List<Node> former = ring.stream().filter(this::isOutdated).toList();
    if (former.size() < ring.size()) { // The members may have changed meanwhile.
      ring.removeAll(former);
    }
    List<Node> usable = ring.stream().filter(Node::isUsable).toList();
    List<Node> turns = usable.isEmpty() ? ring : usable;
    return new Turn(turns.get(0), turns.size() + (turns.contains(node) ? 0 : 1));
  }

  private List<Node> ringAfter(Node node) {
    var ring = new ArrayList<>(nodes());
    Collections.rotate(ring, -1 - ring.indexOf(node));
    return ring;
  }

  /** Repeats the lookups until a node answers, also during a long attempt at an old address. */
  void search() {
    failing = Deadline.after(Backoff.ATTEMPT_MAX_MS);
    endpoints.forEach(endpoint -> endpoint.refresh(LOOKUP_AGE_FAILING_MS));
  }

  void tick() {
    learned.forEach(endpoint -> endpoint.nodes().forEach(Node::tick));
    for (Endpoint endpoint : endpoints) {
      endpoint.nodes().forEach(Node::tick);
      if (!failing.hasPassed()) {
        endpoint.refresh(LOOKUP_AGE_FAILING_MS);
      }
    }
  }

  /** Continues the message of an error that no node has explained. */
  String advice() {
    if (channels.isInMemory()) {
      return "";
    }
    return endpoints.stream().map(Endpoint::problem).collect(joining())
        + "; check that the cluster runs at "
        + endpoints.stream().map(endpoint -> endpoint.address).collect(joining(","))
        + ", or set FENCEPOST_ENDPOINTS or ClientOptions.endpoints";
  }

  synchronized void close() {
    closed = true;
    failing = PASSED;
    all().forEach(Endpoint::close);
    channels.close();
  }

  private boolean isInUse(Node node) {
    return current.get() == node && failing.hasPassed() && !node.isForeign;
  }
}

package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;

import fencepost.guard.Sequencer;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * A cluster for tests, without sockets. Its clients are ordinary ones, which compete for its locks.
 * Leases and waits take real time. All methods are thread-safe.
 *
 * <pre>{@code
 * try (var cluster = new MemoryCluster()) {
 *   cluster.occupy("reports");
 *   assertThrows(NotAcquiredException.class, () -> cluster.client().hold("reports"));
 * }
 * }</pre>
 */
public final class MemoryCluster implements AutoCloseable {
  /** A client needs an address, but never connects to this one. */
  private static final List<String> ENDPOINTS = List.of("0.0.0.0:0");

  private final MemoryNode node;
  private final List<FencepostClient> clients = new CopyOnWriteArrayList<>();

  /** Creates a cluster with the issuer {@code fencepost}. */
  public MemoryCluster() {
    this("fencepost");
  }

  /** Creates a cluster with the issuer that your guards require. */
  public MemoryCluster(String issuer) {
    new Sequencer(1, "r", Optional.of(required("issuer", issuer))); // checks the name
    node = new MemoryNode(issuer);
  }

  /** Returns a new client. */
  public FencepostClient client() {
    return client(ClientOptions.defaults());
  }

  /** Returns a new client with the holder name and the timeout of the options. */
  public FencepostClient client(ClientOptions options) {
    var own = ClientOptions.defaults();
    own.holder = required("options", options).holder;
    own.timeoutMs = options.timeoutMs;
    own.singleCalls = true;
    var client =
        new FencepostClient(own, ENDPOINTS, (endpoint, address) -> new MemoryChannel(node));
    clients.add(client);
    return client;
  }

  /**
   * Gives a resource to another holder until {@link #revoke}, and returns its token. If the
   * resource was held, that lease is lost when this returns. Waiters keep waiting.
   */
  public long occupy(String resource) {
    Sequencer.checkResource(resource);
    return node.occupy(resource, this::loseLease);
  }

  /**
   * Ends the grant of a resource, if it has one, and serves the next waiter. The holder's lease is
   * lost when this returns; its callbacks run on other threads.
   */
  public void revoke(String resource) {
    Sequencer.checkResource(resource);
    node.revoke(resource, this::loseLease);
  }

  private void loseLease(long token) {
    clients.forEach(client -> client.keeper.revoke(token));
  }

  /** Closes the clients of this cluster. */
  @Override
  public void close() {
    clients.forEach(FencepostClient::close);
  }
}

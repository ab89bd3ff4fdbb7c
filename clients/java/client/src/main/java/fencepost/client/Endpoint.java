package fencepost.client;

import java.net.Inet6Address;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;

/**
 * A configured or learned host:port, with a node for each address of the host.
 *
 * <p>Lookups run in the background, so slow or failing DNS delays no call to a known address.
 * gRPC's resolver would keep addresses for 30 s, and stay at one that has stopped answering.
 */
final class Endpoint {
  private static final long SLOW_LOOKUP_MS = 500;

  /** Stands for {@link InetAddress#getAllByName}. */
  interface Resolver {
    InetAddress[] lookUp(String host) throws UnknownHostException;
  }

  final String address;
  private final Channels channels;
  private final Threads threads;
  private final Resolver resolver;
  private final Predicate<Node> inUse;
  private final boolean isIpAddress;

  private volatile List<Node> nodes = List.of();
  private volatile Exception failure;
  private CompletableFuture<Void> lookup = CompletableFuture.completedFuture(null);
  private Deadline started;
  private int lookups;
  private volatile boolean ignoresCase;
  private boolean closed;

  Endpoint(
      String address,
      Channels channels,
      Resolver resolver,
      Threads threads,
      Predicate<Node> inUse) {
    this.address = address;
    this.channels = channels;
    this.threads = threads;
    this.resolver = resolver;
    this.inUse = inUse;
    isIpAddress = address.matches("((25[0-5]|(2[0-4]|1\\d|[1-9])?\\d)[.:]){4}\\d+|\\[.*");
    if (isIpAddress) {
      nodes = List.of(new Node(address, address, channels));
    }
  }

  List<Node> nodes() {
    return nodes;
  }

  boolean isAt(String hostAndPort) {
    return address.equalsIgnoreCase(hostAndPort)
        || nodes.stream().anyMatch(node -> node.isAt(hostAndPort));
  }

  /** Starts a lookup unless the last one is recent or still runs. Returns the newest lookup. */
  synchronized CompletableFuture<Void> refresh(long maxAgeMs) {
    if (!isIpAddress && lookup.isDone() && (started == null || started.elapsedMs() >= maxAgeMs)) {
      int number = ++lookups;
      started = Deadline.after(SLOW_LOOKUP_MS);
      var next = new CompletableFuture<Void>();
      if (threads.tryWork(() -> lookUp(number, next))) {
        lookup = next;
      }
    }
    return lookup;
  }

  /** Describes a lookup that has failed or is slow, and is otherwise empty. */
  synchronized String problem() {
    if (failure != null) {
      return "; the DNS lookup for " + address + " failed: " + failure.getMessage();
    }
    boolean slow = !lookup.isDone() && started.hasPassed();
    return slow ? "; the DNS lookup for " + address + " has no answer yet" : "";
  }

  synchronized void close() {
    closed = true;
    nodes.forEach(Node::close);
  }

  private void lookUp(int number, CompletableFuture<Void> done) {
    long startNanos = System.nanoTime();
    int colon = address.lastIndexOf(':');
    try {
      var addresses = new LinkedHashSet<String>();
      for (InetAddress ip : resolve(address.substring(0, colon), number)) {
        String host = ip.getHostAddress();
        addresses.add(
            (ip instanceof Inet6Address ? "[" + host + "]" : host) + address.substring(colon));
      }
      update(addresses, startNanos);
      failure = null;
    } catch (UnknownHostException | RuntimeException e) {
      failure = e;
    } finally {
      done.complete(null);
    }
  }

  /**
   * The JVM caches an answer for 30 s and a failure for 10 s, and only the application may change
   * that. Its cache is case-sensitive and DNS is not, so each lookup uses another spelling.
   */
  private InetAddress[] resolve(String host, int number) throws UnknownHostException {
    char[] spelling = host.toCharArray();
    int bits = number;
    for (int i = 0; i < spelling.length; i++) {
      if (Character.isLetter(spelling[i])) {
        spelling[i] ^= (char) ((bits & 1) * ('a' - 'A'));
        bits >>>= 1;
      }
    }
    try {
      InetAddress[] ips = resolver.lookUp(new String(spelling));
      ignoresCase |= !host.equals(new String(spelling));
      return ips;
    } catch (UnknownHostException e) {
      if (ignoresCase) {
        throw e;
      }
      // Some sources of names do compare the case, such as the hosts file with musl.
      return resolver.lookUp(host);
    }
  }

  private void update(Set<String> addresses, long startNanos) {
    var next = new ArrayList<Node>();
    var gone = new ArrayList<Node>();
    var added = new LinkedHashSet<>(addresses);
    for (Node node : nodes) {
      // The answer may be out of date, so it does not end the use of a node that works.
      (added.remove(node.address) || inUse.test(node) ? next : gone).add(node);
    }
    added.forEach(each -> next.add(new Node(address, each, channels)));
    next.stream()
        .filter(node -> addresses.contains(node.address))
        .forEach(node -> node.listedNanos = startNanos);
    synchronized (this) {
      nodes = List.copyOf(next);
      if (closed) {
        gone.addAll(next);
      }
    }
    gone.forEach(Node::close);
  }
}

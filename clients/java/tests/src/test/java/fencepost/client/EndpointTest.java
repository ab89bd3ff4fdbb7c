package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import io.grpc.Context;
import io.grpc.InsecureServerCredentials;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

@Timeout(120)
@EnabledOnOs(value = OS.LINUX, disabledReason = "needs the address 127.0.0.2")
class EndpointTest {
  private static final String NAME = "nodes.test";

  private FakeCluster cluster = new FakeCluster(true, InsecureServerCredentials.create());

  /** The nodes that the name stands for. Without any, lookups fail. */
  private volatile List<Integer> zone = List.of(0, 1);

  /** Lookups wait for it. */
  private volatile CompletableFuture<Void> answer = CompletableFuture.completedFuture(null);

  private volatile boolean comparesCase;

  /** Like the cache of the JVM, but it never expires. */
  private final Map<String, List<Integer>> cache = new ConcurrentHashMap<>();

  @AfterEach
  void stop() {
    answer.complete(null);
    cluster.close();
  }

  private InetAddress[] lookUp(String host) throws UnknownHostException {
    answer.join();
    List<Integer> nodes = cache.computeIfAbsent(host, key -> zone);
    if (nodes.isEmpty() || !(comparesCase ? NAME.equals(host) : NAME.equalsIgnoreCase(host))) {
      throw new UnknownHostException("no such host");
    }
    var addresses = new InetAddress[nodes.size()];
    for (int i = 0; i < addresses.length; i++) {
      addresses[i] = InetAddress.getByName(cluster.ip(nodes.get(i)));
    }
    return addresses;
  }

  private FencepostClient client(UnaryOperator<ClientOptions> change) {
    return cluster.client(options -> {
      options.resolver = this::lookUp;
      return change.apply(options.endpoints(cluster.address(0).replace(cluster.ip(0), NAME)));
    });
  }

  private static String failure(FencepostClient client) {
    return assertThrows(CallFailedException.class, () -> client.inspect("r")).getMessage();
  }

  private void freeze(int node) {
    cluster.script = call -> call.node() == node ? FakeCluster.SILENCE : null;
  }

  @Test
  void holderLeavesFrozenAddressWhileDnsHangs() throws Exception {
    Lease lease =
        client(options -> options).hold("r", HoldOptions.defaults().withTtl(Duration.ofHours(1)));
    answer = new CompletableFuture<>();
    freeze(cluster.lastNode(AcquireRequest.class));
    cluster.advanceMinutes(30);
    eventually(() -> lease.remaining().toMinutes() > 40);
  }

  @Test
  void newClientSkipsFrozenAddress() throws Exception {
    freeze(0);
    client(options -> options).inspect("r");
    assertEquals(1, cluster.lastNode(InspectRequest.class));
  }

  @Test
  void keepsAddressWhileDnsFailsAndFollowsChangeDespiteTheCache() throws Exception {
    zone = List.of(0);
    var client = client(options -> options);
    client.inspect("r");
    zone = List.of();
    freeze(0);
    var threads = Executors.newSingleThreadExecutor();
    var call = threads.submit(() -> client.inspect("r"));
    threads.shutdown();
    eventually(() -> cache.containsValue(List.of()));
    cluster.script = any -> null;
    call.get();

    zone = List.of(1);
    freeze(0);
    client.inspect("r");
    assertEquals(1, cluster.lastNode(InspectRequest.class));
  }

  @Test
  void anotherClusterAtOutdatedAddressIsNotFollowed() throws Exception {
    zone = List.of(0);
    var client = client(options -> options.timeout(Duration.ofMillis(700)));
    Lease lease = client.elect("r");
    zone = List.of();
    cluster.ids.set(0, "b".repeat(32));
    cluster.lastToken.set(2 * FakeCluster.FLOOR);
    eventually(() -> failure(client).contains("DNS has not confirmed"));
    eventually(() -> failure(client).contains("failed: no such host"));
    zone = List.of(1);
    client.elect("s").check();
    lease.check();
  }

  private FencepostClient pinnedClient() {
    String own = cluster.ids.get(1);
    return client(options -> options.clusterId(own));
  }

  @Test
  void pinnedClientRecoversWhenTheAddressesOfANameReturn() throws Exception {
    String own = cluster.ids.get(0);
    var client = pinnedClient();
    client.inspect("r");
    cluster.ids.replaceAll(id -> "b".repeat(32));
    assertTrue(failure(client).startsWith("different clusters"));
    cluster.ids.replaceAll(id -> own);
    ConflictTest.awaitOldEvidence(client);
    client.hold("r").check();
  }

  @Test
  void pinnedClientRecoversWhenANameLeavesTheOtherCluster() throws Exception {
    zone = List.of(0);
    var running = pinnedClient();
    running.inspect("r");
    cluster.ids.set(0, "b".repeat(32));
    var clients = List.of(running, pinnedClient());
    clients.forEach(client -> assertTrue(failure(client).startsWith("different clusters")));
    // End the search for addresses, as time would. The old address then counts as in use.
    Router router = running.calls.router;
    router.answered(router.current(), cluster.header(0));
    zone = List.of(1);
    eventually(Deadline.after(Router.LOOKUP_AGE_FAILING_MS)::hasPassed);
    cache.clear(); // One client has cached the spelling that the other will use next.
    for (var client : clients) {
      ConflictTest.awaitOldEvidence(client);
      client.hold("r").close();
      assertEquals(1, cluster.lastNode(AcquireRequest.class));
    }
  }

  @Test
  void anotherClusterIsNotFollowedWhileLookupRuns() throws Exception {
    zone = List.of(0);
    String port = cluster.address(0).replace(cluster.ip(0), "");
    var options = ClientOptions.defaults().endpoints("stale.test" + port, "slow.test" + port);
    options.resolver =
        host -> {
          answer.join();
          return InetAddress.getAllByName(cluster.ip(zone.get(0)));
        };
    var threads = new Threads(Thread::new);
    var router =
        new Router(options.endpoints, new NettyChannels(options), options.resolver, threads);
    try {
      var known = new KnownCluster(null);
      var members =
          new Members(false, known, router, threads, new Warnings(threads, cluster.clock()));
      var discovery = new Discovery(known, router, members, threads);
      var call = new Call<>(Rpc.STATUS, () -> null, Deadline.after(60_000));
      discovery.verify(Context.ROOT, 60_000, call);
      cluster.ids.set(0, "b".repeat(32));
      for (Endpoint endpoint : router.endpoints) {
        endpoint.refresh(0).get();
      }
      assertFalse(known.accept(cluster.header(0)));
      router.endpoints.get(0).refresh(0).get();

      zone = List.of(1);
      answer = new CompletableFuture<>();
      router.endpoints.get(1).refresh(0);
      answer.completeOnTimeout(null, 500, TimeUnit.MILLISECONDS);
      discovery.verify(Context.ROOT, 60_000, call);
      assertEquals(cluster.ids.get(1), known.id());
    } finally {
      router.close();
      threads.close();
    }
  }

  @Test
  void resolverMayCompareTheCase() throws Exception {
    comparesCase = true;
    var threads = new Threads(Thread::new);
    var channels = new NettyChannels(ClientOptions.defaults());
    var endpoint = new Endpoint(NAME + ":1", channels, this::lookUp, threads, node -> false);
    endpoint.refresh(0).get();
    endpoint.refresh(0).get();
    assertEquals("", endpoint.problem());
    assertEquals(2, endpoint.nodes().size());
    endpoint.close();
    channels.close();
    threads.close();
  }

  @Test
  void errorsNameDnsAndSlowLookupOutlastsThem() throws Exception {
    var client = client(options -> options.timeout(Duration.ofMillis(700)));
    answer = new CompletableFuture<>();
    assertTrue(failure(client).matches(".*DNS lookup for nodes.test:\\d+ has no answer yet.*"));
    zone = List.of();
    answer.complete(null);
    eventually(() -> failure(client).contains("failed: no such host"));
    zone = List.of(0);
    client.elect("r").check();
  }

  @Test
  void stoppedClusterIsReportedDuringTheWait() throws Exception {
    var warnings = new CopyOnWriteArrayList<String>();
    var logger = Logger.getLogger("fencepost.client");
    logger.setFilter(entry -> !warnings.add(entry.getParameters()[0].toString()));
    try {
      zone = List.of(2);
      var client = client(options -> options.timeout(Duration.ofSeconds(5)));
      String message = failure(client);
      assertTrue(message.contains("FENCEPOST_ENDPOINTS") && !message.contains("DNS"), message);
      client.close();
      eventually(() -> warnings.stream().anyMatch(text -> text.contains(NAME)));
      assertEquals(1, warnings.stream().filter(text -> text.contains(NAME)).count());
    } finally {
      logger.setFilter(null);
    }
  }

  @Test
  void tlsVerifiesTheNameAndUsesReplacedCertificate(@TempDir Path directory) throws Exception {
    Path trusted = SelfSigned.write(directory.resolve("trusted"), NAME);
    Path own = SelfSigned.write(directory.resolve("own"), "other.test");
    cluster.close();
    cluster = new FakeCluster(true, SelfSigned.server(trusted, trusted));
    Duration brief = Duration.ofMillis(700);
    failure(
        cluster.client(
            options -> options.ca(trusted).certificate(trusted, trusted).timeout(brief)));
    var client = client(options -> options.ca(trusted).certificate(own, own).timeout(brief));
    failure(client);
    assertTrue(cluster.calls.isEmpty());
    Files.write(own, Files.readAllBytes(trusted));
    client.elect("r").check();
    assertFalse(cluster.calls.isEmpty());
  }
}

package fencepost.client;

import static fencepost.client.FakeCluster.eventually;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import io.grpc.Status;
import java.io.IOException;
import java.net.SocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import javax.net.ssl.SSLPeerUnverifiedException;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

@Timeout(120)
class CredentialsTest {
  private static final String TOKEN = "fencepost_" + "a".repeat(64);
  private static final HoldOptions HOUR = HoldOptions.defaults().withTtl(Duration.ofHours(1));

  // Each is a certificate with its key. The nodes use the first.
  private static String first;
  private static String second;
  private static String rsa;

  private final List<String> warnings = new ArrayList<>();
  @TempDir private Path directory;
  private Credentials credentials;

  @BeforeAll
  static void makeCertificates(@TempDir Path shared) throws Exception {
    first = Files.readString(SelfSigned.write(shared.resolve("first"), "127.0.0.1"));
    second = Files.readString(SelfSigned.write(shared.resolve("second"), "other.test"));
    rsa = Files.readString(SelfSigned.write(shared.resolve("rsa"), "rsa", "RSA"));
  }

  @BeforeEach
  void writeFiles() throws IOException {
    write("ca", first);
    writeIdentity(first);
    write("token", "old");
    credentials = new Credentials(withFiles(ClientOptions.defaults()));
  }

  private Path write(String name, String text) throws IOException {
    return Files.writeString(directory.resolve(name), text);
  }

  private void writeIdentity(String pem) throws IOException {
    write("certificate", pem);
    write("key", pem);
  }

  private ClientOptions withFiles(ClientOptions options) {
    return options
        .ca(directory.resolve("ca"))
        .certificate(directory.resolve("certificate"), directory.resolve("key"))
        .accessTokenFile(directory.resolve("token"));
  }

  private FakeCluster cluster() throws IOException {
    return new FakeCluster(
        false, SelfSigned.server(write("node", first), write("trusted", first + second)));
  }

  /** Returns the number of changes. */
  private int reload(int times) {
    warnings.clear();
    int before = credentials.version();
    for (int i = 0; i < times; i++) {
      credentials.reload(warnings::add);
    }
    return credentials.version() - before;
  }

  private void assertRefused(String cause) {
    assertEquals(0, reload(4));
    assertEquals(1, warnings.size());
    assertTrue(warnings.get(0).contains(" in use: " + cause), warnings.get(0));
    assertFalse(warnings.get(0).contains("fencepost_"));
  }

  @Test
  void changeCountsWhenTwoReadsAgree() throws Exception {
    write("token", "ne");
    assertEquals(0, reload(1));
    write("token", "new");
    assertEquals(0, reload(1));
    assertEquals(1, reload(1));
    assertEquals(0, reload(2));
  }

  @Test
  void unusableTokenWarnsOnceAndDoesNotBlockTls() throws Exception {
    for (String bad : List.of("", "a b", "fence", TOKEN.substring(0, TOKEN.length() - 1))) {
      write("token", bad);
      assertRefused("accessTokenFile");
    }
    Files.delete(directory.resolve("token"));
    assertRefused("accessTokenFile cannot be read");
    writeIdentity(rsa);
    assertEquals(1, reload(2));
    assertTrue(credentials.headers().toString().contains("Bearer old"));
    write("token", "old");
    assertEquals(0, reload(2));
  }

  @Test
  void unusableTlsFilesWarnOnceAndDoNotBlockTheToken() throws Exception {
    var before = credentials.channel();
    for (String other : List.of(second, rsa)) {
      write("key", other);
      assertRefused("key does not match");
    }
    write("key", "");
    assertRefused("key must be a PEM file");
    write("key", first);
    for (int length : List.of(3, 20, 100, second.length() - 2)) {
      write("ca", first + second.substring(0, length));
      assertRefused("ca has an unfinished block");
    }
    write("token", TOKEN);
    assertEquals(1, reload(2));
    assertSame(before, credentials.channel());
  }

  @Test
  void tokenThatSeemsUnfinishedAtTheStartBlocksNothing() throws Exception {
    write("token", "fence");
    credentials = new Credentials(withFiles(ClientOptions.defaults()));
    writeIdentity(second);
    assertEquals(1, reload(2));
    assertEquals(List.of(), warnings);
  }

  @Test
  @DisabledOnOs(value = OS.WINDOWS, disabledReason = "it has no mkfifo")
  void pipeIsReadOnlyAtTheStart() throws Exception {
    Path ca = directory.resolve("ca");
    Files.delete(ca);
    assertEquals(0, new ProcessBuilder("mkfifo", ca.toString()).start().waitFor());
    assertRefused("ca is no longer a regular file");
    Threads.daemon("writer", new FutureTask<>(() -> write("ca", first))).start();
    credentials = new Credentials(withFiles(ClientOptions.defaults()));
    Files.delete(ca);
    writeIdentity(second);
    assertEquals(1, reload(2));
    assertEquals(List.of(), warnings);
  }

  private static String caller() {
    try {
      return FakeCluster.SESSION.get().getPeerPrincipal() + " " + FakeCluster.AUTHORIZATION.get();
    } catch (SSLPeerUnverifiedException e) {
      throw new IllegalStateException(e);
    }
  }

  @Test
  void leaseSurvivesARotationAndOldConnectionsClose() throws Exception {
    try (var cluster = cluster()) {
      cluster.onStream = stream -> {};
      var client = cluster.client(this::withFiles);
      Lease lease = client.hold("r", HOUR);
      Set<SocketAddress> old = Set.copyOf(cluster.connections);
      write("token", TOKEN);
      writeIdentity(second);
      eventually(() -> Collections.disjoint(old, cluster.connections));
      cluster.script =
          call ->
              caller().equals("CN=other.test Bearer " + TOKEN)
                  ? null
                  : FakeCluster.error(Status.UNAUTHENTICATED, Map.of());
      cluster.advanceMinutes(25);
      eventually(() -> cluster.remainingMinutes("r") == 60);
      lease.close();
      assertFalse(cluster.isLocked("r"));

      cluster.script = call -> FakeCluster.error(Status.UNAUTHENTICATED, Map.of());
      assertFalse(assertThrows(CallFailedException.class, () -> client.hold("r")).isRetryable());
    }
  }

  @Test
  void waiterKeepsItsRequestWhenTheNodeRefusesItsOldToken() throws Exception {
    for (Status refusal : List.of(Status.UNAUTHENTICATED, Status.PERMISSION_DENIED)) {
      try (var cluster = cluster()) {
        write("token", "old");
        var client = cluster.client(this::withFiles);
        cluster.on(
            AcquireRequest.class, request -> caller().endsWith("old") ? FakeCluster.SILENCE : null);
        var waiter = new FutureTask<>(() -> client.hold("r", Duration.ofHours(1)));
        Threads.daemon("waiter", waiter).start();
        eventually(() -> !cluster.requests(AcquireRequest.class).isEmpty());

        write("token", TOKEN);
        var rotated = new CompletableFuture<Void>();
        var waiting = cluster.script;
        cluster.script =
            call -> {
              if (caller().endsWith(TOKEN)) {
                rotated.complete(null);
                return null;
              }
              return rotated.isDone() ? FakeCluster.error(refusal, Map.of()) : waiting.apply(call);
            };
        while (!rotated.isDone()) {
          client.inspect("r");
          Thread.sleep(10);
        }
        waiter.get().check();
        var ids = cluster.requests(AcquireRequest.class).stream().map(AcquireRequest::getRequestId);
        assertEquals(1, ids.distinct().count());
      }
    }
  }

  @Test
  void refusedClientReadsItsTokenAtOnce() throws Exception {
    try (var cluster = cluster()) {
      var client =
          cluster.client(options -> {
            options.reloadMs = Limits.DAY_MS;
            return withFiles(options);
          });
      rotate(cluster, "before-the-first-call");
      Lease lease = client.hold("r", HOUR);
      rotate(cluster, "before-a-renewal");
      cluster.advanceMinutes(25);
      eventually(() -> cluster.remainingMinutes("r") == 60);
      rotate(cluster, "before-the-release");
      lease.close();
      assertFalse(cluster.isLocked("r"));
    }
  }

  private void rotate(FakeCluster cluster, String token) throws IOException {
    write("token", token);
    cluster.script =
        call ->
            caller().endsWith(token) ? null : FakeCluster.error(Status.UNAUTHENTICATED, Map.of());
  }

  @Test
  void rereadThatHangsBlocksOneWorkerAndNoCaller() throws Exception {
    var disk = new Semaphore(0);
    var threads = new Threads(Thread::new);
    var reread = new TokenReread(threads, disk::acquireUninterruptibly);
    reread.await();
    reread.await();
    eventually(disk::hasQueuedThreads);
    assertEquals(1, disk.getQueueLength());
    disk.release();
    threads.close();
  }
}

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import io.grpc.Context;
import io.grpc.Status;
import java.lang.System.Logger.Level;
import java.time.InstantSource;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;

/** Makes calls to the cluster, with retries and failover. Each call blocks its thread. */
final class Transport {
  static final long ATTEMPT_MS = 1_000;
  private static final System.Logger LOG = System.getLogger("fencepost.client");

  /** Which errors a call retries, and whether closing the client ends it. */
  enum Purpose {
    /** Retries transient errors. */
    REQUEST,
    /** Retries every error. */
    RENEWAL,
    /** Retries transient errors, and continues while the client closes. */
    CLEANUP
  }

  /** A response, and when the attempt that received it was sent. */
  record Reply<R>(R response, Moment sent) {}

  final KnownCluster cluster;
  final long timeoutMs;
  private final InstantSource wallClock;
  private final List<Node> nodes;
  private final Router router;
  private final Discovery discovery;
  private final Context.CancellableContext untilClosing = Context.ROOT.withCancellation();
  private final CountDownLatch closing = new CountDownLatch(1);

  Transport(ClientOptions options) {
    var credentials = new Credentials(options);
    timeoutMs = options.timeoutMs;
    wallClock = options.wallClock;
    cluster = new KnownCluster(options.clusterId);
    nodes = options.endpoints.stream().map(address -> new Node(address, credentials)).toList();
    router = new Router(nodes);
    discovery = new Discovery(nodes, cluster, router);
    Rpc.warmUp();
  }

  Moment now() {
    return Moment.now(wallClock);
  }

  /** Makes a call. It asks for the request just before each attempt, when the cluster is known. */
  <Q, R> Reply<R> call(
      Purpose purpose, Rpc<Q, R> rpc, Supplier<Q> request, long attemptMs, Deadline deadline)
      throws InterruptedException {
    Context context = purpose == Purpose.CLEANUP ? Context.ROOT : untilClosing;
    var backoff = new Backoff(nodes.size(), attemptMs);
    Deadline warning = Deadline.after(timeoutMs);
    while (true) {
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      checkOpen(context);
      Deadline settled = Deadline.after(3 * Math.max(backoff.attemptMs(), ATTEMPT_MS));
      Node node = null;
      try {
        if (!cluster.isVerified()) {
          discovery.verify(
              context, Math.min(Math.max(backoff.attemptMs(), ATTEMPT_MS), deadline.remainingMs()));
          // A slow start of the JVM must not slow down the probes of a long wait.
          backoff = new Backoff(nodes.size(), attemptMs);
        }
        node = router.current();
        return attempt(context, node, rpc, request.get(), backoff.attemptMs(), deadline);
      } catch (CallFailedException failure) {
        checkOpen(context);
        if (!failure.isRetryable() && purpose != Purpose.RENEWAL) {
          throw failure;
        }
        if (node != null) {
          router.failed(node);
          if (settled.hasPassed()) {
            // The attempt has waited at a healthy node, so this is a new outage.
            backoff = new Backoff(nodes.size(), attemptMs);
            warning = Deadline.after(timeoutMs);
          }
        }
        long pauseMs = backoff.pauseAfter(failure, node == null ? nodes.size() : 1);
        pause(purpose, Math.min(pauseMs, deadline.remainingMs()));
        if (deadline.hasPassed()) {
          throw failure;
        }
        if (warning.hasPassed()) {
          LOG.log(Level.WARNING, "still trying to reach the cluster: {0}", failure.getMessage());
          warning = Deadline.after(60_000);
        }
      }
    }
  }

  private <Q, R> Reply<R> attempt(
      Context context, Node node, Rpc<Q, R> rpc, Q request, long attemptMs, Deadline deadline)
      throws InterruptedException {
    long waitMs = request instanceof AcquireRequest acquire ? acquire.getWaitMs() : 0;
    Moment sent = now();
    CompletableFuture<R> pending =
        node.send(context, rpc, request, Math.min(waitMs + attemptMs, deadline.remainingMs()));
    if (waitMs > 0) {
      node.probeDuring(pending, attemptMs / 2);
    }
    try {
      R response = pending.get();
      ResponseHeader header = rpc.header().apply(response);
      if (!cluster.accept(header)) {
        throw new CallFailedException(
            Status.UNAVAILABLE, node.address() + " is not part of cluster " + cluster.id());
      }
      router.answered(node, header, nodes);
      return new Reply<>(response, sent);
    } catch (ExecutionException e) {
      throw CallFailedException.of(node, e.getCause());
    } finally {
      pending.cancel(false);
    }
  }

  InspectResponse inspect(String resource, Deadline deadline) throws InterruptedException {
    return call(
            Purpose.REQUEST,
            Rpc.INSPECT,
            InspectRequest.newBuilder().setResource(resource)::build,
            ATTEMPT_MS,
            deadline)
        .response();
  }

  /**
   * Makes a call that gives something up. It ignores interrupts, and only logs a failure, because
   * leases and waiters expire.
   */
  <Q, R> Optional<R> cleanUp(Rpc<Q, R> rpc, Supplier<Q> request, Deadline deadline) {
    var response = new AtomicReference<R>();
    try {
      Threads.uninterruptibly(
          () -> response.set(call(Purpose.CLEANUP, rpc, request, ATTEMPT_MS, deadline).response()));
    } catch (CallFailedException e) {
      LOG.log(Level.DEBUG, "{0} failed: {1}", rpc.method().getBareMethodName(), e.getMessage());
    }
    return Optional.ofNullable(response.get());
  }

  void release(RenewItem grant, Deadline deadline) {
    var request =
        ReleaseRequest.newBuilder()
            .setResource(grant.getResource())
            .setHolder(grant.getHolder())
            .setToken(grant.getToken());
    cleanUp(Rpc.RELEASE, request::build, deadline);
  }

  /** Ends all present and future calls, except those that clean up. */
  void beginClosing() {
    untilClosing.cancel(null);
    closing.countDown();
  }

  void close() {
    nodes.forEach(Node::close);
  }

  private void pause(Purpose purpose, long ms) throws InterruptedException {
    if (purpose == Purpose.CLEANUP) {
      Thread.sleep(ms);
    } else if (closing.await(ms, MILLISECONDS)) {
      throw new ClientClosedException();
    }
  }

  private static void checkOpen(Context context) {
    if (context.isCancelled()) {
      throw new ClientClosedException();
    }
  }
}

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import io.grpc.Context;
import io.grpc.Status;
import java.lang.System.Logger.Level;
import java.time.InstantSource;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import java.util.function.Supplier;

/** Makes calls to the cluster, with retries and failover. Each call blocks its thread. */
final class Transport {
  static final long ATTEMPT_MS = 1_000;
  static final System.Logger LOG = System.getLogger("fencepost.client");

  /** Longer than a failover. */
  private static final long WARN_AFTER_MS = 3_000;

  private static final long WARNING_INTERVAL_MS = 30_000;

  /** A response, and when the attempt that received it was sent. */
  record Reply<R>(R response, Moment sent) {}

  final KnownCluster cluster;
  final long timeoutMs;
  private final InstantSource wallClock;
  private final Router router;
  private final Discovery discovery;
  private final Context.CancellableContext untilClosing = Context.ROOT.withCancellation();
  private final CountDownLatch closing = new CountDownLatch(1);
  private Deadline nextWarning = Deadline.after(0);

  Transport(ClientOptions options) {
    timeoutMs = options.timeoutMs;
    wallClock = options.wallClock;
    cluster = new KnownCluster(options.clusterId);
    router = new Router(options);
    discovery = new Discovery(cluster, router);
    Rpc.warmUp();
  }

  Moment now() {
    return Moment.now(wallClock);
  }

  /** Makes a call. It asks for the request just before each attempt, when the cluster is known. */
  <Q, R> Reply<R> call(Rpc<Q, R> rpc, Supplier<Q> request, long attemptMs, Deadline deadline)
      throws InterruptedException {
    return call(rpc, request, attemptMs, deadline, CallFailedException::isRetryable);
  }

  <Q, R> Reply<R> call(
      Rpc<Q, R> rpc,
      Supplier<Q> request,
      long attemptMs,
      Deadline deadline,
      Predicate<CallFailedException> retry)
      throws InterruptedException {
    return call(untilClosing, rpc, request, attemptMs, deadline, retry);
  }

  private <Q, R> Reply<R> call(
      Context context,
      Rpc<Q, R> rpc,
      Supplier<Q> request,
      long attemptMs,
      Deadline deadline,
      Predicate<CallFailedException> retry)
      throws InterruptedException {
    var backoff = new Backoff(attemptMs);
    Deadline warning = Deadline.after(WARN_AFTER_MS);
    while (true) {
      if (Thread.interrupted()) {
        throw new InterruptedException();
      }
      checkOpen(context);
      Deadline settled = Deadline.after(3 * Math.max(backoff.attemptMs(), ATTEMPT_MS));
      Node node = null;
      try {
        if (!cluster.isVerified()) {
          discovery.verify(context, Math.max(backoff.attemptMs(), ATTEMPT_MS), deadline);
          // A slow start of the JVM must not slow down the probes of a long wait.
          backoff = new Backoff(attemptMs);
        }
        node = router.current();
        return attempt(context, node, rpc, request.get(), backoff.attemptMs(), deadline);
      } catch (CallFailedException e) {
        checkOpen(context);
        var failure = e.isRetryable() && !e.isFromNode() ? e.withAdvice(router.advice()) : e;
        if (!retry.test(failure)) {
          throw failure;
        }
        int roundLength = node == null ? 1 : router.failed(node);
        router.search();
        if (node != null && settled.hasPassed()) {
          // The attempt has waited at a healthy node, so this is a new outage.
          backoff = new Backoff(attemptMs);
          warning = Deadline.after(WARN_AFTER_MS);
        }
        pause(context, Math.min(backoff.pauseAfter(failure, roundLength), deadline.remainingMs()));
        if (deadline.hasPassed()) {
          throw failure;
        }
        if (warning.hasPassed() && mayWarn()) {
          LOG.log(Level.WARNING, "a call keeps failing; retrying: {0}", failure.getMessage());
        }
      }
    }
  }

  /** Allows one warning in each interval, however many calls fail. */
  private synchronized boolean mayWarn() {
    boolean due = nextWarning.hasPassed();
    if (due) {
      nextWarning = Deadline.after(WARNING_INTERVAL_MS);
    }
    return due;
  }

  private <Q, R> Reply<R> attempt(
      Context context, Node node, Rpc<Q, R> rpc, Q request, long attemptMs, Deadline deadline)
      throws InterruptedException {
    long waitMs = request instanceof AcquireRequest acquire ? acquire.getWaitMs() : 0;
    Moment sent = now();
    long limitMs = Math.min(Limits.longestWaitMs(waitMs) + attemptMs, deadline.remainingMs());
    CompletableFuture<R> pending = node.send(context, rpc, request, limitMs);
    if (waitMs > 0) {
      node.probeDuring(pending, attemptMs / 2);
    }
    try {
      R response = pending.get();
      ResponseHeader header = rpc.header().apply(response);
      if (!cluster.accept(header)) {
        throw new CallFailedException(
            Status.UNAVAILABLE, node + " is not part of cluster " + cluster.id());
      }
      router.answered(node, header);
      return new Reply<>(response, sent);
    } catch (ExecutionException e) {
      throw CallFailedException.of(node, e.getCause());
    } finally {
      pending.cancel(false);
    }
  }

  InspectResponse inspect(String resource, Deadline deadline) throws InterruptedException {
    return call(
            Rpc.INSPECT,
            InspectRequest.newBuilder().setResource(resource)::build,
            ATTEMPT_MS,
            deadline)
        .response();
  }

  /**
   * Makes a call that gives something up. It ignores interrupts and the closing of the client, and
   * only logs a failure, because leases and waiters expire.
   */
  <Q, R> Optional<R> cleanUp(Rpc<Q, R> rpc, Supplier<Q> request, Deadline deadline) {
    var response = new AtomicReference<R>();
    try {
      Threads.uninterruptibly(
          () ->
              response.set(
                  call(
                          Context.ROOT,
                          rpc,
                          request,
                          ATTEMPT_MS,
                          deadline,
                          CallFailedException::isRetryable)
                      .response()));
    } catch (CallFailedException e) {
      LOG.log(Level.DEBUG, "{0} failed: {1}", rpc.method().getBareMethodName(), e.getMessage());
    }
    return Optional.ofNullable(response.get());
  }

  Optional<ReleaseResponse> release(RenewItem grant, Deadline deadline) {
    var request =
        ReleaseRequest.newBuilder()
            .setResource(grant.getResource())
            .setHolder(grant.getHolder())
            .setToken(grant.getToken());
    return cleanUp(Rpc.RELEASE, request::build, deadline);
  }

  /** Ends all present and future calls, except those that clean up. */
  void beginClosing() {
    untilClosing.cancel(null);
    closing.countDown();
  }

  void close() {
    router.close();
  }

  /** Sleeps, unless the client closes. */
  void pause(long ms) throws InterruptedException {
    pause(untilClosing, ms);
  }

  /** Throws if the client has begun to close. */
  void checkOpen() {
    checkOpen(untilClosing);
  }

  private void pause(Context context, long ms) throws InterruptedException {
    if (context != untilClosing) {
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

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import fencepost.v1.ClusterOuterClass.StatusResponse;
import io.grpc.Context;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * Asks all endpoints for their cluster: before the first call, and after a response from another.
 */
final class Discovery {
  private static final long STRAGGLER_MS = 200;

  /** For how long after its first call a client can count as starting. */
  private static final long START_MAX_MS = 60_000;

  private static final long SAMPLE_MS = 50;

  /** How often a caller that does not watch the survey looks up. */
  private static final long FOLLOW_MS = 1_000;

  /** The status of a member of any cluster, or a failure. */
  private record Reply(Node node, StatusResponse status, CallFailedException failure) {}

  private static final Reply LAST = new Reply(null, null, null);

  private final KnownCluster cluster;
  private final Router router;
  private final Members following;
  private final Threads threads;

  /** How many threads are handing a request to gRPC. */
  private final AtomicInteger sending = new AtomicInteger();

  /** Few callers watch a survey. A large first batch would leave it no time otherwise. */
  private final Semaphore watchers = new Semaphore(Window.NEAR_LIMIT);

  /** When a watcher has last found the client loading classes. */
  private volatile long loadingNanos = System.nanoTime();

  private final RateLimit foreignChecks = new RateLimit(KnownCluster.CONFLICT_MS);
  private volatile Deadline starting;
  private CompletableFuture<Void> survey = CompletableFuture.completedFuture(null);

  Discovery(KnownCluster cluster, Router router, Members following, Threads threads) {
    this.cluster = cluster;
    this.router = router;
    this.following = following;
    this.threads = threads;
  }

  /**
   * Makes one attempt to verify the cluster, unless it is verified. Concurrent calls share it. The
   * context and the call's deadline end only the wait: in a shorter survey, a slow cluster would
   * seem gone.
   */
  void verify(Context context, long timeoutMs, Call<?, ?> call) throws InterruptedException {
    CompletableFuture<Void> shared = start(timeoutMs);
    boolean isWatcher = watchers.tryAcquire() || follow(context, shared, call);
    try {
      watch(context, shared.copy(), call);
    } finally {
      watchers.release(isWatcher ? 1 : 0);
    }
  }

  /**
   * Waits until the survey or the call ends, and excludes the loading that the watchers see.
   * Returns true if the caller has become a watcher first.
   */
  private boolean follow(Context context, CompletableFuture<Void> shared, Call<?, ?> call)
      throws InterruptedException {
    var ended = new CountDownLatch(1);
    shared.whenComplete((done, error) -> ended.countDown());
    long countedNanos = System.nanoTime();
    do {
      ended.await(Math.min(call.deadline.remainingMs(), FOLLOW_MS), MILLISECONDS);
      long loadedNanos = Math.max(loadingNanos - countedNanos, 0);
      call.excludeLoading(NANOSECONDS.toMillis(loadedNanos));
      countedNanos += loadedNanos;
      if (shared.isDone() || context.isCancelled() || call.deadline.hasPassed()) {
        return false;
      }
    } while (!watchers.tryAcquire());
    return true;
  }

  private void watch(Context context, CompletableFuture<Void> result, Call<?, ?> call)
      throws InterruptedException {
    Context.CancellationListener stop =
        cancelled -> result.completeExceptionally(new ClientClosedException());
    context.addListener(stop, Runnable::run);
    try {
      awaitStart(result, call);
      result.get(call.deadline.remainingMs(), MILLISECONDS);
    } catch (TimeoutException e) {
      throw new CallFailedException(Status.DEADLINE_EXCEEDED, "no endpoint has answered");
    } catch (ExecutionException e) {
      throw e.getCause() instanceof FencepostException cause ? cause : incomplete(e.getCause());
    } finally {
      context.removeListener(stop);
    }
    if (router.current() == null) {
      throw incomplete("out of memory");
    }
  }

  /**
   * Asks whether the nodes of another cluster have returned to the required one. It does not block.
   */
  void askForeignNodes() {
    if (foreignChecks.allows()) {
      router.nodes().stream()
          .filter(node -> node.isForeign)
          .forEach(node -> ask(node, Calls.ATTEMPT_MS).thenAccept(this::compare));
    }
  }

  private void compare(Reply reply) {
    if (reply.status != null && !mayBeFromStranger(reply)) {
      cluster.accept(reply.status.getHeader());
    }
  }

  /**
   * Waits for the first contact, and excludes the client's own work from the times of the call. The
   * first connection loads hundreds of classes, which can take a busy machine longer than a
   * timeout.
   */
  private void awaitStart(Future<?> result, Call<?, ?> call)
      throws InterruptedException, ExecutionException {
    while (cluster.id().isEmpty() && !starting.hasPassed() && !call.deadline.hasPassed()) {
      Deadline sample = Deadline.after(Math.min(SAMPLE_MS, call.deadline.remainingMs()));
      Future<?> caughtUp = router.channels.caughtUp();
      try {
        result.get(sample.remainingMs(), MILLISECONDS);
        return;
      } catch (TimeoutException e) {
        if (sending.get() > 0 || !caughtUp.isDone()) {
          loadingNanos = System.nanoTime();
          call.excludeLoading(sample.elapsedMs());
        }
      }
    }
  }

  private static CallFailedException incomplete(Object reason) {
    return new CallFailedException(Status.UNAVAILABLE, "cannot ask the endpoints: " + reason);
  }

  private synchronized CompletableFuture<Void> start(long timeoutMs) {
    if (starting == null) {
      starting = Deadline.after(START_MAX_MS);
    }
    // The survey that has just found a conflict also refuses the next calls.
    if (survey.isDone() && !cluster.hasRecentConflict()) {
      var next = new CompletableFuture<Void>();
      if (!threads.tryWork(() -> survey(timeoutMs, next))) {
        throw incomplete("no thread can be started");
      }
      survey = next;
    }
    return survey;
  }

  private void survey(long timeoutMs, CompletableFuture<Void> result) {
    try {
      decide(timeoutMs);
    } catch (InterruptedException | RuntimeException | Error e) {
      result.completeExceptionally(e);
    } finally {
      result.complete(null); // needs no memory
    }
  }

  private void decide(long timeoutMs) throws InterruptedException {
    if (!cluster.isVerified()) {
      boolean isFirst = cluster.id().isEmpty();
      var replies = new LinkedBlockingQueue<Reply>();
      var firstDecision = new CompletableFuture<Void>();
      Consumer<Reply> onReply =
          reply -> {
            replies.add(reply);
            firstDecision.thenRun(() -> compareLate(reply));
          };
      Stream<Node> learned = router.nodes().stream().filter(router::isLearned);
      all(Stream.concat(
              router.endpoints.stream().map(each -> ask(each, timeoutMs, onReply)),
              learned.map(node -> ask(node, timeoutMs).thenAccept(onReply))))
          .whenComplete((done, error) -> replies.add(LAST));
      Map<Node, StatusResponse> members = awaitMembers(replies, timeoutMs);
      Node first =
          members.keySet().stream()
              .min(Comparator.comparing(router.nodes()::indexOf))
              .orElseThrow();
      // Other threads use the current node as soon as the cluster is verified.
      if (!first.isForeign) {
        router.answered(first, members.get(first).getHeader());
      }
      cluster.verify(members);
      if (isFirst) {
        firstDecision.complete(null);
      }
    }
  }

  /** A reply that came too late for the first call still reveals a second cluster. */
  private void compareLate(Reply reply) {
    if (reply.status != null) {
      cluster.acceptLate(reply.status.getHeader());
    }
  }

  private Map<Node, StatusResponse> awaitMembers(BlockingQueue<Reply> replies, long timeoutMs)
      throws InterruptedException {
    var members = new LinkedHashMap<Node, StatusResponse>();
    var failures = new ArrayList<CallFailedException>();
    // A lookup and a call take one timeout each. The rest is for replies that an Error has lost.
    Deadline end = Deadline.after(2 * timeoutMs + Backoff.ATTEMPT_MAX_MS);
    Reply reply;
    while ((reply = replies.poll(end.remainingMs(), MILLISECONDS)) != null && reply != LAST) {
      if (mayBeFromStranger(reply)) {
        String why = " is no longer a member";
        failures.add(new CallFailedException(Status.UNAVAILABLE, reply.node + why));
      } else if (reply.failure != null) {
        failures.add(reply.failure);
      } else if (reply.status.getHeader().getClusterId().equals(cluster.id())
          && !cluster.needsAllReplies()) {
        // The other cluster has only taken over an address of this one.
        return Map.of(reply.node, reply.status);
      } else if (!cluster.isConfirmed(reply.node)) {
        String why = " belongs to another cluster, and DNS has not confirmed the address";
        why += KnownCluster.adviceFor(reply.node);
        failures.add(new CallFailedException(Status.UNAVAILABLE, reply.node + why));
      } else {
        // Before a known cluster counts as gone, its nodes get the whole timeout.
        if (members.isEmpty() && cluster.id().isEmpty() && !cluster.needsAllReplies()) {
          // No later reply can change the choice of a cluster that the options name.
          end = Deadline.after(cluster.isRequired(reply.status.getHeader()) ? 0 : STRAGGLER_MS);
        }
        members.put(reply.node, reply.status);
      }
    }
    // A lookup may have shown meanwhile that a name no longer leads to the other cluster.
    members.keySet().removeIf(node -> node.isForeign && !router.nodes().contains(node));
    if (members.isEmpty()) {
      // A timeout goes before other transient failures, because it makes the next timeout longer.
      throw failures.stream()
          .min(
              Comparator.comparing(CallFailedException::isRetryable)
                  .thenComparing(failure -> !failure.isTimeout()))
          .orElseGet(() -> new CallFailedException(Status.UNAVAILABLE, "no address is known"));
    }
    return members;
  }

  /** Any cluster may have taken over an outdated address, so its status or refusal is ignored. */
  private boolean mayBeFromStranger(Reply reply) {
    if (cluster.isDisputed() || !router.isOutdated(reply.node)) {
      return false;
    }
    return reply.failure != null
        ? !reply.failure.isRetryable()
        : !reply.status.getHeader().getClusterId().equals(cluster.id());
  }

  /**
   * Asks the known nodes of an endpoint, and those that a lookup adds within the timeout. They may
   * be the only way to the known cluster.
   */
  private CompletableFuture<Void> ask(Endpoint endpoint, long timeoutMs, Consumer<Reply> replies) {
    CompletableFuture<Void> lookup = endpoint.refresh(Router.LOOKUP_AGE_FAILING_MS).copy();
    List<Node> known = endpoint.nodes();
    Function<Stream<Node>, CompletableFuture<Void>> askEach =
        nodes -> all(nodes.map(node -> ask(node, timeoutMs).thenAccept(replies)));
    return CompletableFuture.allOf(
        askEach.apply(known.stream()),
        lookup
            .completeOnTimeout(null, timeoutMs, MILLISECONDS)
            .thenCompose(
                done -> askEach.apply(endpoint.nodes().stream().filter(n -> !known.contains(n)))));
  }

  private CompletableFuture<StatusResponse> status(Node node, long timeoutMs) {
    sending.incrementAndGet();
    try {
      // After the first contact, renewals may be waiting for this.
      return node.status(timeoutMs, cluster.issuer().isEmpty());
    } finally {
      sending.decrementAndGet();
    }
  }

  private CompletableFuture<Reply> ask(Node node, long timeoutMs) {
    return status(node, timeoutMs)
        .handle((status, error) -> {
          if (error != null) {
            return new Reply(node, null, CallFailedException.of(node, error));
          }
          cluster.noteOrigin(node, status.getHeader());
          following.noteStatus(node, status);
          if (!following.check(node, status.getHeader())) {
            String why = node + " has left the cluster";
            return new Reply(node, null, new CallFailedException(Status.UNAVAILABLE, why));
          }
          if (!status.getHeader().getClusterId().isEmpty()) {
            return new Reply(node, status, null);
          }
          String why = node + " is not part of a cluster: " + status.getHeader().getWhyNoPart();
          return new Reply(node, null, new CallFailedException(Status.UNAVAILABLE, why));
        });
  }

  private static CompletableFuture<Void> all(Stream<CompletableFuture<Void>> futures) {
    return CompletableFuture.allOf(futures.toArray(CompletableFuture<?>[]::new));
  }
}

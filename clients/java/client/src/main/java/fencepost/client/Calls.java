package fencepost.client;

import static fencepost.guard.InvalidArgumentException.required;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import io.grpc.Context;
import io.grpc.Status;
import java.time.InstantSource;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;

/** Makes calls to the cluster, with retries and failover. Each call blocks its thread. */
final class Calls {
  static final long ATTEMPT_MS = 1_000;

  /** Longer than a failover. */
  static final long WARN_AFTER_MS = 3_000;

  private static final long WARNING_INTERVAL_MS = 60_000;

  /** A response, and when the attempt that received it was sent. */
  record Reply<R>(R response, Moment sent) {}

  final KnownCluster cluster;
  final long timeoutMs;
  final Threads threads;
  final Warnings warnings;
  final Stalls stalls;
  final Router router;
  final Members members;
  final Window window = new Window();
  final Timeouts timeouts = new Timeouts(window);
  final Claims claims = new Claims(this);
  final Set<Candidate> candidates = ConcurrentHashMap.newKeySet();

  /** Each open {@link PrefixWatch} has one. */
  final Semaphore watchPermits = new Semaphore(PrefixWatch.OPEN_MAX);

  /** Null without a listener. */
  volatile EventQueue events;

  private final AnsweringNode answering;
  private final InstantSource wallClock;
  private final boolean singleCalls;
  private final Discovery discovery;
  private final Failover failover;
  private final TokenReread tokenReread;
  private final Context.CancellableContext untilClosing = Context.ROOT.withCancellation();

  /** Each pause has its own latch: a timeout at a shared one walks the list of all its waiters. */
  private final Set<CountDownLatch> pauses = ConcurrentHashMap.newKeySet();

  private final RateLimit failureWarnings = new RateLimit(WARNING_INTERVAL_MS);
  private final AtomicBoolean reloading = new AtomicBoolean();
  private final Runnable reloader = this::reloadCredentials;

  /** Null if the client has no credentials. */
  private final RateLimit reloads;

  Calls(ClientOptions options, List<String> endpoints, Channels channels) {
    timeoutMs = options.timeoutMs;
    wallClock = options.wallClock;
    stalls = new Stalls(wallClock);
    singleCalls = options.singleCalls;
    threads = new Threads(options.threadFactory);
    warnings = new Warnings(threads, wallClock);
    events = options.listener == null ? null : new EventQueue(options.listener, warnings);
    answering = new AnsweringNode(events);
    cluster = new KnownCluster(options.clusterId);
    router = new Router(endpoints, channels, options.resolver, threads);
    members = new Members(options.followMembers, cluster, router, threads, warnings);
    discovery = new Discovery(cluster, router, members, threads);
    failover = new Failover(router, members, window, timeouts);
    tokenReread = new TokenReread(threads, () -> channels.reloadToken(warnings::add));
    reloads = options.ca == null ? null : new RateLimit(options.reloadMs);
    Rpc.warmUp();
  }

  void wrapListener(UnaryOperator<Listener> wrap) {
    Listener wrapped =
        required("listener", wrap.apply(events == null ? event -> {} : events.listener));
    if (events != null) {
      events.listener = wrapped;
    } else if (!untilClosing.isCancelled()) {
      events = new EventQueue(wrapped, warnings);
      events.start();
      answering.events = events;
    }
  }

  Moment now() {
    return Moment.now(wallClock);
  }

  /** Makes attempts until one succeeds, a failure is final, or the deadline has passed. */
  <Q, R> Reply<R> run(Call<Q, R> call) throws InterruptedException {
    try {
      while (true) {
        try {
          return attempt(call);
        } catch (CallFailedException failure) {
          if (call.candidate != null) {
            call.candidate.failed(failure);
          }
          if (call.pauseMs < 0) {
            throw failure;
          }
          pause(call, call.pauseMs);
          if (call.deadline.hasPassed() || (call.latest != null && call.latest.hasPassed())) {
            throw failure;
          }
          boolean isReported = call.candidate != null && failure.isOutage();
          if (!isReported && keepsFailing(call) && failureWarnings.allows()) {
            warnings.add("a call keeps failing; retrying: " + failure.getMessage());
          }
        }
      }
    } catch (FencepostException e) {
      e.setEffect(call.canHaveHadEffect);
      throw e;
    }
  }

  /** A large first batch can stall its own process, which says nothing about the cluster. */
  private boolean keepsFailing(Call<?, ?> call) {
    long stalledMs = cluster.id().isEmpty() ? stalls.totalMs() : 0;
    return call.warning.hasPassed() && call.warning.elapsedMs() >= WARN_AFTER_MS + stalledMs;
  }

  private void pause(Call<?, ?> call, long ms) throws InterruptedException {
    long limitedMs = Math.min(ms, call.deadline.remainingMs());
    if (call.outlastsClosing) {
      Thread.sleep(limitedMs);
    } else {
      pause(limitedMs);
    }
  }

  /** Makes one attempt. After a failure, the call says how long to pause before the next. */
  <Q, R> Reply<R> attempt(Call<Q, R> call) throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    Context context = call.outlastsClosing ? Context.ROOT : untilClosing;
    checkOpen(context);
    long surveyMs = Math.max(call.backoff.attemptMs(), ATTEMPT_MS);
    Deadline settled = Deadline.after(3 * surveyMs);
    int credentialsVersion = router.channels.credentialsVersion();
    Node node = null;
    call.lastAttempt = null;
    call.permit = null;
    call.wasHeldBack = false;
    call.attemptStartNanos = System.nanoTime();
    members.noteUse();
    try {
      if (cluster.needsVerification(call)) {
        discovery.verify(context, surveyMs, call);
        // A slow start of the JVM must not slow down the probes of a long wait.
        call.backoff.reset();
      }
      enterWindow(call, settled);
      try {
        node = failover.nodeFor(call);
        return send(context, node, call);
      } catch (RuntimeException | Error e) {
        if (call.permit != null) {
          call.permit.free(); // The attempt may have reached no node.
        }
        throw e;
      }
    } catch (CallFailedException e) {
      checkOpen(context);
      var failure = e.withAdvice(e.isRetryable() && !e.isFromNode() ? router.advice() : "");
      if (failure.code() == Status.Code.UNAUTHENTICATED) {
        tokenReread.await();
        if (router.channels.credentialsVersion() != credentialsVersion) {
          failure = failure.withOldCredentials();
        }
      }
      if (call.lastAttempt != null && !call.lastAttempt.waits()) {
        settled.postpone(call.lastAttempt.limit.elapsedMs()); // Slowness is no wait.
      }
      if (node != null && settled.hasPassed()) {
        // The attempt has waited at a healthy node, so this is a new outage.
        call.backoff.reset();
        call.forgetOutage();
        call.detour = null;
      }
      call.pauseMs = failover.afterFailure(call, node, failure);
      throw failure;
    }
  }

  /** Gets the call its permit, if it needs one. The wait for it postpones {@code settled}. */
  private void enterWindow(Call<?, ?> call, Deadline settled) throws InterruptedException {
    Lane lane = call.nextLane();
    if (lane == Lane.RENEWAL) {
      return;
    }
    long beforeMs = settled.elapsedMs();
    // A candidate must learn of an outage, so that it can report it.
    Deadline deadline = call.candidate == null ? call.deadline : Deadline.after(ATTEMPT_MS);
    try {
      call.permit = window.enter(lane, deadline, call.latest);
    } catch (CallFailedException e) {
      call.wasHeldBack = true;
      throw e;
    }
    call.postponedMs += call.permit.postponedMs;
    settled.postpone(settled.elapsedMs() - beforeMs);
  }

  /** Sends the request, and tells the window what has become of it. */
  private <Q, R> Reply<R> send(Context context, Node node, Call<Q, R> call)
      throws InterruptedException {
    checkOpen(context);
    if (node.isForeign && call.avoidsOtherClusters()) {
      // The other cluster refuses an Acquire by its asked_at, but could apply other new work.
      discovery.askForeignNodes();
      throw notAMember(node);
    }
    if (call.outage != null) {
      call.afterOutage.accept(call.outage);
    }
    Attempt<Q, R> attempt = prepare(context, node, call);
    call.lastAttempt = attempt;
    if (attempt.waits()) {
      attempt.onProbe = status -> probed(node, call, status);
    }
    Moment sent = now();
    boolean hadEffect = call.canHaveHadEffect;
    call.canHaveHadEffect = call.rpc.changesState();
    boolean mayStream = !singleCalls && call.mayStream && call.rpc.operation() != null;
    call.mayStream = false;
    try {
      node.send(attempt, mayStream);
      R response = await(attempt, call.permit);
      ResponseHeader header = call.rpc.header().apply(response);
      if (call.permit != null) {
        call.permit.complete(attempt.limit.elapsedMs(), header.getCongested());
      }
      cluster.noteOrigin(node, header);
      // Any cluster may have taken over an outdated address. That is no conflict.
      boolean isReused = router.isOutdated(node) && !header.getClusterId().equals(cluster.id());
      if (isReused || !members.check(node, header) || !cluster.accept(header)) {
        throw notAMember(node);
      }
      members.noteLeader(header.getLeader().getAddress());
      if (call.candidate != null) {
        call.candidate.reachedCluster();
      }
      if (!attempt.waits()) {
        timeouts.noteLatency(attempt.limit.elapsedMs(), System.nanoTime());
      }
      if (Failover.mayMoveOthers(call) && answering.accept(node, attempt.startNanos)) {
        router.answered(node, header);
      }
      return new Reply<>(response, sent);
    } catch (ExecutionException e) {
      var failure = CallFailedException.of(node, e.getCause());
      if (call.permit != null && !(failure.isTimeout() && attempt.sawCompletions())) {
        call.permit.fail(attempt.limit.elapsedMs(), failure);
      }
      if (!attempt.canHaveBeenSent() || (attempt.wasRefused() && !failure.canHaveHadEffect())) {
        call.canHaveHadEffect = hadEffect;
      }
      // A refusal has no header, and that of another cluster says nothing about the required one.
      boolean mayBeForeign = node.isForeign || router.isOutdated(node);
      throw mayBeForeign && !failure.isRetryable() ? notAMember(node) : failure;
    } finally {
      attempt.response.cancel(false);
    }
  }

  /** Waits for the response. The permit is null for a regular renewal. */
  private <R> R await(Attempt<?, R> attempt, Window.Permit permit)
      throws InterruptedException, ExecutionException {
    if (permit == null) {
      return attempt.await();
    }
    if (attempt.waits()) {
      attempt.connection().congestion.awaitAcceptance(attempt, permit);
    }
    try {
      return attempt.await();
    } catch (InterruptedException e) {
      // The node still has the request. Impatient callers would otherwise have no limit.
      if (!attempt.waits()) {
        attempt.connection().congestion.awaitAcceptance(attempt, permit);
      }
      throw e;
    }
  }

  private void probed(Node node, Call<?, ?> call, StatusResponse status) {
    members.noteStatus(node, status);
    if (call.candidate != null && status.getInTouch()) {
      call.candidate.reachedCluster();
    }
  }

  private CallFailedException notAMember(Node node) {
    String why = " is not part of cluster " + cluster.id() + KnownCluster.adviceFor(node);
    return new CallFailedException(Status.UNAVAILABLE, node + why);
  }

  private <Q, R> Attempt<Q, R> prepare(Context context, Node node, Call<Q, R> call) {
    Q request = call.request.get();
    long waitMs = request instanceof WatchRequest ? Limits.FOREVER_MS : 0;
    if (request instanceof AcquireRequest acquire) {
      waitMs = Limits.longestWaitMs(acquire.getWaitMs());
    }
    long attemptMs = call.backoff.attemptMs();
    long silenceMs = waitMs > 0 ? 0 : timeouts.silenceMs(call);
    long allowedMs = waitMs > 0 ? waitMs + attemptMs : timeouts.limitMs(call, silenceMs);
    long limitMs = Math.min(allowedMs, call.deadline.remainingMs());
    var attempt =
        new Attempt<>(
            context, call.rpc, request, call.isAwaited, limitMs, waitMs > 0 ? attemptMs / 2 : 0);
    attempt.silenceMs = silenceMs < limitMs ? silenceMs : 0;
    attempt.isUrgent = call.isUrgent();
    attempt.isNewWork = !attempt.isUrgent && waitMs == 0;
    return attempt;
  }

  InspectResponse inspect(String resource, Deadline deadline) throws InterruptedException {
    var request = InspectRequest.newBuilder().setResource(resource);
    return run(new Call<>(Rpc.INSPECT, request::build, deadline)).response();
  }

  /**
   * Opens a watch at the current node, without blocking and without retries. The network thread
   * passes on its messages. The result fails when the watch ends, and cancelling it ends the watch.
   */
  CompletableFuture<?> watchOnce(WatchRequest request, Consumer<WatchResponse> onMessage) {
    var call = new Call<>(Rpc.WATCH, () -> request, Deadline.after(Limits.FOREVER_MS));
    call.isAwaited =
        message -> {
          onMessage.accept(message);
          return false;
        };
    Node node = router.current();
    Attempt<?, ?> attempt = prepare(untilClosing, node, call);
    node.send(attempt, false);
    return attempt.response;
  }

  /** Does what is due: timeouts, probes, lookups, reloads and warnings. It does not block. */
  void tick() {
    warnings.tick();
    router.tick();
    if (!untilClosing.isCancelled()) {
      members.tick();
      candidates.forEach(Candidate::tick);
    }
    if (reloads != null
        && reloads.allows()
        && !reloading.getAndSet(true)
        && !threads.tryWork(reloader)) {
      reloading.set(false);
    }
  }

  /** Frees and gives the permits that are due, and returns when to do so again. */
  long tickWindow() {
    if (!window.tick()) {
      return Renewer.TICK_MS;
    }
    router.nodes().forEach(Node::checkAcceptance);
    return Congestion.ACCEPT_INTERVAL_MS;
  }

  private void reloadCredentials() {
    try {
      router.channels.reloadCredentials(warnings::add);
      router.nodes().forEach(Node::useNewCredentials);
    } finally {
      reloading.set(false);
    }
  }

  /** Ends all present and future calls, except cleanup and regular renewals. */
  void beginClosing() {
    untilClosing.cancel(null);
    pauses.forEach(CountDownLatch::countDown);
    window.beginClosing();
    router.tick(); // Waiters and attempts on a stream would otherwise end only at the next tick.
  }

  void close() {
    router.close();
    threads.close();
  }

  /** Sleeps, unless the client closes. */
  void pause(long ms) throws InterruptedException {
    var closing = new CountDownLatch(1);
    pauses.add(closing);
    try {
      if (untilClosing.isCancelled() || closing.await(ms, MILLISECONDS)) {
        throw new ClientClosedException();
      }
    } finally {
      pauses.remove(closing);
    }
  }

  /** Throws if the client has begun to close. */
  void checkOpen() {
    checkOpen(untilClosing);
  }

  private static void checkOpen(Context context) {
    if (context.isCancelled()) {
      throw new ClientClosedException();
    }
  }
}

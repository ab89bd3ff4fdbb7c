package fencepost.client;

import fencepost.v1.IssuerGrpc;
import fencepost.v1.IssuerOuterClass.PipelineFailure;
import fencepost.v1.IssuerOuterClass.PipelineRequest;
import fencepost.v1.IssuerOuterClass.PipelineResponse;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.Status;
import java.time.InstantSource;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;

/**
 * One stream that carries many attempts. It takes them from its first response until it is retired.
 *
 * <p>Only senders and the timer take its monitor, so the network thread never waits for a caller.
 */
final class Pipeline extends ClientCall.Listener<PipelineResponse> {
  /** The limit for waits, and for other operations. gRPC itself would buffer any number. */
  static final int OPERATIONS_MAX = 512;

  /** Well below the number of responses that {@link #open} asks gRPC for. */
  private static final long REQUESTS_MAX = 1 << 30;

  private static final long OPENING_MS = 5_000;
  private static final long IDLE_MS = 10_000;
  private static final long ABANDONED_MS = 1_000;
  private static final Metadata.Key<byte[]> DETAILS =
      Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER);

  /** Only its own responses count: behind a load balancer, other calls may reach another node. */
  final Progress progress = new Progress();

  private final InstantSource wallClock;
  private final Runnable onResponse;

  /** Belongs to no caller. Unlike the call, it can be cancelled while another thread sends. */
  private final Context.CancellableContext context = Context.ROOT.withCancellation();

  /** Includes the attempts that have ended, because the node still works on them. */
  private final Map<Long, Attempt<?, ?>> unanswered = new ConcurrentHashMap<>();

  /** When a tick first found one of those ended. */
  private final Map<Long, Moment> abandoned = new ConcurrentHashMap<>();

  private final Semaphore waits = new Semaphore(OPERATIONS_MAX);
  private final Semaphore others = new Semaphore(OPERATIONS_MAX);
  private final AtomicLong lastId = new AtomicLong();
  private ClientCall<PipelineRequest, PipelineResponse> call;
  private volatile boolean hasAnswered;
  private volatile Moment used;

  /** When a response is due. Null unless a probe is in progress. */
  private volatile Deadline probe;

  /** Null until the stream is retired. */
  private volatile Moment retired;

  Pipeline(InstantSource wallClock, Runnable onResponse) {
    this.wallClock = wallClock;
    this.onResponse = onResponse;
    used = Moment.now(wallClock);
  }

  /** Sends a request without an operation. A response shows that no proxy buffers the stream. */
  synchronized void open(Channel channel) {
    try {
      context.run(() -> {
        call = channel.newCall(IssuerGrpc.getPipelineMethod(), HeaderLimit.OPTIONS);
        call.start(this, new Metadata());
        call.request(Integer.MAX_VALUE);
        sendEmpty();
      });
    } catch (RuntimeException e) {
      end(Status.INTERNAL.withCause(e));
    }
  }

  boolean hasAnswered() {
    return hasAnswered;
  }

  boolean isRetiredFor(long ms) {
    return retired != null && retired.elapsedMs() >= ms;
  }

  /** Returns false if the attempt needs a single call. */
  boolean trySend(Attempt<?, ?> attempt) {
    if (!hasAnswered || retired != null || !limit(attempt).tryAcquire()) {
      return false;
    }
    used = Moment.now(wallClock);
    long id = lastId.incrementAndGet();
    unanswered.put(id, attempt);
    // The stream ends only after its retirement, so either its end or this check sees the attempt.
    if (retired != null && unanswered.remove(id) != null) {
      return false;
    }
    send(attempt.startOn(this).setId(id).build());
    return true;
  }

  /**
   * Probes a stream that has waits. Behind a load balancer, single calls may reach another node.
   */
  void probe(long timeoutMs) {
    if (probe == null && waiting().findAny().isPresent()) {
      probe = Deadline.after(timeoutMs);
      sendEmpty();
    }
  }

  private Stream<Attempt<?, ?>> waiting() {
    return unanswered.values().stream().filter(it -> it.waits() && !it.response.isDone());
  }

  private void sendEmpty() {
    send(PipelineRequest.newBuilder().setId(lastId.incrementAndGet()).build());
  }

  private synchronized void send(PipelineRequest request) {
    try {
      call.sendMessage(request);
    } catch (RuntimeException e) {
      // For example, the event loop has ended.
      end(Status.INTERNAL.withCause(e));
    }
  }

  private Semaphore limit(Attempt<?, ?> attempt) {
    return attempt.waits() ? waits : others;
  }

  void retire() {
    if (retired == null) {
      retired = Moment.now(wallClock);
    }
  }

  /**
   * Cancels a stream that is of no more use, and returns whether it has ended. A probe gets at
   * least the given time.
   */
  boolean tick(long slowProbeMs) {
    Deadline due = probe;
    if (due != null && due.hasPassed() && due.elapsedMs() >= slowProbeMs) {
      retire();
      var failure =
          Status.DEADLINE_EXCEEDED.withDescription("no response to a probe of the stream");
      waiting().forEach(attempt -> attempt.fail(failure.asRuntimeException()));
    }
    if (seemsStuck() || lastId.get() >= REQUESTS_MAX) {
      retire();
    }
    if (isAwaited()) {
      used = Moment.now(wallClock);
    } else if (used.elapsedMs() >= (hasAnswered ? IDLE_MS : OPENING_MS)) {
      retire();
    }
    if (retired != null && !isAwaited()) {
      context.cancel(null);
      cancelCall();
    }
    return context.isCancelled();
  }

  /** Some tracing agents hide the cancellation of a context from its calls. */
  private synchronized void cancelCall() {
    if (call != null) {
      try {
        call.cancel("the stream is retired", null);
      } catch (RuntimeException e) {
        // The event loop has ended, and the stream with it.
      }
    }
  }

  /**
   * Callers that always leave before their timeout would never notice a stream that is stuck. One
   * that completes other calls is only slow.
   */
  private boolean seemsStuck() {
    unanswered.forEach((id, attempt) -> {
      if (progress.isRecent()) {
        abandoned.remove(id);
      } else if (attempt.response.isDone()) {
        abandoned.putIfAbsent(id, Moment.now(wallClock));
      }
    });
    abandoned.keySet().retainAll(unanswered.keySet());
    return abandoned.values().stream().anyMatch(since -> since.elapsedMs() >= ABANDONED_MS);
  }

  private boolean isAwaited() {
    return unanswered.values().stream().anyMatch(attempt -> !attempt.response.isDone());
  }

  @Override
  public void onMessage(PipelineResponse response) {
    hasAnswered = true;
    probe = null;
    onResponse.run();
    Attempt<?, ?> attempt = unanswered.remove(response.getId());
    if (attempt == null) {
      return;
    }
    limit(attempt).release();
    if (response.hasFailure()) {
      PipelineFailure failure = response.getFailure();
      var trailers = new Metadata();
      trailers.put(DETAILS, failure.getDetails().toByteArray());
      attempt.onClose(
          Status.fromCodeValue(failure.getCode()).withDescription(failure.getMessage()), trailers);
    } else {
      attempt.onAnswer(response);
    }
  }

  @Override
  public void onClose(Status status, Metadata trailers) {
    end(status);
  }

  /** The status says nothing about the operations: each may have had an effect. */
  private void end(Status status) {
    retire();
    String detail = status.getDescription() == null ? "" : ": " + status.getDescription();
    Status failure =
        Status.UNAVAILABLE
            .withDescription("the stream ended with " + status.getCode() + detail)
            .withCause(status.getCause());
    for (Long id : unanswered.keySet()) {
      Attempt<?, ?> attempt = unanswered.remove(id);
      if (attempt != null) {
        attempt.streamEnded = true;
        attempt.fail(failure.asRuntimeException());
      }
    }
  }
}

package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.IssuerOuterClass.PipelineRequest;
import fencepost.v1.IssuerOuterClass.PipelineResponse;
import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.function.Predicate;

/**
 * One request on one connection: a single call, or an operation on a {@link Pipeline}. Cancelling
 * the context or the response ends it, but only a single call then ends at the node too.
 */
final class Attempt<Q, R> extends ClientCall.Listener<R> {
  /** Lets gRPC or the node report a timeout first, because they can say more about the cause. */
  private static final long GRACE_MS = 50;

  final CompletableFuture<R> response = new CompletableFuture<>();
  final long startNanos = System.nanoTime();

  /** The timeout of the probes during a wait, or 0 for an attempt that does not wait. */
  final long probeMs;

  final Deadline limit;

  /** Whether the attempt neither waits nor is urgent. Its maker sets this before sending it. */
  boolean isNewWork;

  /** See {@link Call#isUrgent}. Its maker sets this too. */
  boolean isUrgent;

  /** The timeout that each completion on the connection restarts, or 0 if only the limit counts. */
  long silenceMs;

  /** Whether the attempt has failed because its stream ended. */
  volatile boolean streamEnded;

  /** Gets the response to each probe during a wait, on the network thread. */
  volatile Consumer<StatusResponse> onProbe = status -> {};

  private final Context context;
  private final Rpc<Q, R> rpc;
  private final Q request;
  private final Predicate<R> isAwaited;
  private volatile Connection connection;
  private volatile Pipeline pipeline;
  private volatile boolean hasStream;
  private volatile boolean closed;
  private volatile boolean refused;

  /** The response is the first message that is awaited. */
  Attempt(
      Context context,
      Rpc<Q, R> rpc,
      Q request,
      Predicate<R> isAwaited,
      long timeoutMs,
      long probeMs) {
    this.context = context;
    this.rpc = rpc;
    this.request = request;
    this.isAwaited = isAwaited;
    this.probeMs = probeMs;
    limit = Deadline.after(timeoutMs + GRACE_MS);
  }

  boolean waits() {
    return probeMs > 0;
  }

  /** Returns null until the attempt is sent. */
  Connection connection() {
    return connection;
  }

  void belongTo(Connection owner) {
    connection = owner;
    response.whenComplete((message, error) -> owner.remove(this));
  }

  /** Returns the operation for the stream to send. */
  PipelineRequest.Builder startOn(Pipeline stream) {
    pipeline = stream;
    hasStream = true;
    // A timeout of 0 would mean the node's default.
    var operation =
        PipelineRequest.newBuilder().setTimeoutMs(Math.max(limit.remainingMs() - GRACE_MS, 1));
    return rpc.operation().setRequest().apply(operation, request);
  }

  /** Starts a single call. */
  void start(Channel channel) {
    boolean unary = rpc.method().getType().serverSendsOneMessage();
    CallOptions traced = HeaderLimit.OPTIONS.withStreamTracerFactory(new Tracing());
    CallOptions options =
        unary ? traced.withDeadlineAfter(limit.remainingMs() - GRACE_MS, MILLISECONDS) : traced;
    // The thread's own context may belong to a cancelled request of the application. A context also
    // searches a list for each call that ends, so thousands of waiters rely on enforceLimits.
    Context callContext = waits() && !context.isCancelled() ? Context.ROOT : context;
    callContext.run(() -> {
      ClientCall<Q, R> call = channel.newCall(rpc.method(), options);
      try {
        call.start(this, new Metadata());
        call.request(unary ? 1 : Integer.MAX_VALUE);
        call.sendMessage(request);
        call.halfClose();
      } catch (RuntimeException | LinkageError e) {
        // For example, the event loop has ended.
        fail(Status.INTERNAL.withCause(e).asRuntimeException());
      }
      response.whenComplete((message, error) -> {
        if (!closed && (error != null || !unary)) {
          call.cancel("the attempt has ended", null);
        }
      });
    });
  }

  /** Waits for the response. gRPC does not know the timeout of an operation on a stream. */
  R await() throws InterruptedException, ExecutionException {
    long pauseMs = silenceMs > 0 ? silenceMs : limit.remainingMs();
    while (true) {
      try {
        return response.get(Math.min(pauseMs, limit.remainingMs()), MILLISECONDS);
      } catch (TimeoutException e) {
        enforceLimits();
        if (silenceMs > 0) {
          pauseMs = Math.min(connection.progress.untilTimeoutMs(this), silenceMs / 2 + 1);
          if (pauseMs <= 0 || isStuck()) {
            timeOut();
          }
        }
      }
    }
  }

  /**
   * Behind a load balancer, the node of an attempt may be dead while others complete calls. A claim
   * or a release cannot wait until the load balancer has been noticed.
   */
  private boolean isStuck() {
    return (isUrgent || connection.isBalanced()) && connection.progress.hasOvertaken(this);
  }

  /** Returns whether its node has completed other calls meanwhile. */
  boolean sawCompletions() {
    return connection != null && connection.main().progress.isRecentDuring(this);
  }

  boolean isOnStream() {
    return pipeline != null;
  }

  /** Returns false only if the request has not left this process, and never will. */
  boolean canHaveBeenSent() {
    return !closed || hasStream;
  }

  /** Returns whether the failure is the status of this attempt, and not that of its probe. */
  boolean wasRefused() {
    return refused;
  }

  /** Ends an attempt that is overdue. gRPC does not do so on a stream, or after an Error. */
  void enforceLimits() {
    if (context.isCancelled()) {
      fail(Status.CANCELLED.asRuntimeException());
    } else if (limit.hasPassed()) {
      timeOut();
    }
  }

  void timeOut() {
    fail(Status.DEADLINE_EXCEEDED.withDescription("no response").asRuntimeException());
  }

  void fail(Throwable error) {
    if (!response.isDone()) {
      Status.Code code = Status.fromThrowable(error).getCode();
      if (connection != null) {
        connection.failed(this, code);
      }
      // Behind a load balancer, the stream would stay at the node that has failed.
      if (pipeline != null && showsFailedNode(code, error)) {
        pipeline.retire();
      }
      boolean denied = code == Status.Code.UNAUTHENTICATED || code == Status.Code.PERMISSION_DENIED;
      boolean outdated = denied && connection != null && connection.hasOldCredentials();
      response.completeExceptionally(outdated ? new OldCredentialsException(error) : error);
    }
  }

  private boolean showsFailedNode(Status.Code code, Throwable error) {
    return switch (code) {
      case UNAVAILABLE -> !CallFailedException.of(null, error).isRecall();
      case DEADLINE_EXCEEDED -> !pipeline.progress.isRecentDuring(this);
      default -> false;
    };
  }

  void onAnswer(PipelineResponse answer) {
    if (rpc.operation().hasResponse().test(answer)) {
      R message = rpc.operation().getResponse().apply(answer);
      connection.noteHeader(rpc.header().apply(message));
      pipeline.progress.noteCompletion(this);
      connection.progress.noteCompletion(this);
      response.complete(message);
    } else {
      fail(Status.INTERNAL.withDescription("a response of another type").asRuntimeException());
    }
  }

  @Override
  public void onMessage(R message) {
    connection.received();
    connection.noteHeader(rpc.header().apply(message));
    if (rpc.needsLeader()) {
      // A busy node may serve the calls of an extra connection first, and is alive meanwhile.
      (connection.isBalanced() ? connection : connection.main()).progress.noteCompletion(this);
    } else if (message instanceof StatusResponse status) {
      connection.congestion.noteStatus(startNanos, status);
    }
    if (isAwaited.test(message)) {
      response.complete(message);
    }
  }

  @Override
  public void onClose(Status status, Metadata trailers) {
    closed = true;
    if (!response.isDone()) {
      if (!trailers.keys().isEmpty()) {
        refused = true;
        connection.received();
      }
      fail((status.isOk() ? Status.INTERNAL : status).asRuntimeException(trailers));
    }
  }

  /** A node has refused credentials that the client has replaced since, so a retry may succeed. */
  static final class OldCredentialsException extends StatusRuntimeException {
    private static final long serialVersionUID = 1;

    OldCredentialsException(Throwable refusal) {
      super(Status.fromThrowable(refusal), Status.trailersFromThrowable(refusal));
    }
  }

  private final class Tracing extends ClientStreamTracer.Factory {
    @Override
    public ClientStreamTracer newClientStreamTracer(
        ClientStreamTracer.StreamInfo info, Metadata headers) {
      return new ClientStreamTracer() {
        @Override
        public void streamCreated(Attributes calls, Metadata sent) {
          hasStream = true;
        }
      };
    }
  }
}

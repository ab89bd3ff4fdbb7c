package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;

/** One gRPC call on one connection. Cancelling the context or the response cancels it. */
final class Attempt<Q, R> extends ClientCall.Listener<R> {
  /** Lets gRPC report a timeout first, because it can say more about the cause. */
  private static final long GRACE_MS = 50;

  final CompletableFuture<R> response = new CompletableFuture<>();
  final long startNanos = System.nanoTime();

  /** The timeout of the probes during a wait, or 0 for an attempt that does not wait. */
  final long probeMs;

  final Deadline limit;

  private final Context context;
  private final Rpc<Q, R> rpc;
  private final Q request;
  private final Predicate<R> isAwaited;
  private volatile Connection connection;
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

  void start(Connection owner, Channel channel) {
    connection = owner;
    boolean unary = rpc.method().getType().serverSendsOneMessage();
    CallOptions traced = CallOptions.DEFAULT.withStreamTracerFactory(new Tracing());
    CallOptions options =
        unary ? traced.withDeadlineAfter(limit.remainingMs() - GRACE_MS, MILLISECONDS) : traced;
    // The thread's own context may belong to a cancelled request of the application.
    context.run(
        () -> {
          ClientCall<Q, R> call = channel.newCall(rpc.method(), options);
          try {
            call.start(this, new Metadata());
            call.request(unary ? 1 : Integer.MAX_VALUE);
            call.sendMessage(request);
            call.halfClose();
          } catch (RuntimeException e) {
            // For example, the event loop has ended.
            fail(Status.INTERNAL.withCause(e).asRuntimeException());
          }
          response.whenComplete(
              (message, error) -> {
                owner.remove(this);
                if (!closed && (error != null || !unary)) {
                  call.cancel("the attempt has ended", null);
                }
              });
        });
  }

  /** Returns false only if the request has not left this process, and never will. */
  boolean canHaveBeenSent() {
    return !closed || hasStream;
  }

  /** Returns whether the failure is the status of this attempt, and not that of its probe. */
  boolean wasRefused() {
    return refused;
  }

  /** Ends an attempt that gRPC should have ended. After an Error, it may never do so. */
  void enforceLimits() {
    if (context.isCancelled()) {
      fail(Status.CANCELLED.asRuntimeException());
    } else if (limit.hasPassed()) {
      fail(Status.DEADLINE_EXCEEDED.withDescription("no response").asRuntimeException());
    }
  }

  void fail(Throwable error) {
    if (!response.isDone()) {
      if (connection != null) {
        connection.failed(this, Status.fromThrowable(error).getCode());
      }
      response.completeExceptionally(error);
    }
  }

  @Override
  public void onMessage(R message) {
    connection.received();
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

  private final class Tracing extends ClientStreamTracer.Factory {
    @Override
    public ClientStreamTracer newClientStreamTracer(
        ClientStreamTracer.StreamInfo info, Metadata headers) {
      return new ClientStreamTracer() {
        @Override
        public void streamCreated(Attributes transport, Metadata sent) {
          hasStream = true;
        }
      };
    }
  }
}

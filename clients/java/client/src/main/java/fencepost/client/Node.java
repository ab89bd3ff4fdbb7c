package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;

/** The channel to one address of an endpoint, and the probe that its waiting calls share. */
final class Node {
  private static final long RECONNECT_MS = 500;
  private static final Executor AFTER_PROBE_PAUSE =
      CompletableFuture.delayedExecutor(500, MILLISECONDS, Threads.POOL);

  final String address;

  /** Until when the router ignores hints to this node. */
  volatile Deadline avoided = Deadline.after(0);

  /** The {@link System#nanoTime} at the start of the last lookup that returned the address. */
  volatile long listedNanos;

  private final String endpoint;
  private final Credentials credentials;

  /** The waiting calls, each with the time that it allows a probe. */
  private final Map<CompletableFuture<?>, Long> waiting = new ConcurrentHashMap<>();

  private boolean probing;
  private ManagedChannel channel;
  private Deadline reconnect = Deadline.after(0);

  Node(String endpoint, String address, Credentials credentials) {
    this.endpoint = endpoint;
    this.address = address;
    this.credentials = credentials;
    channel = newChannel();
  }

  private ManagedChannel newChannel() {
    return credentials
        .channelTo(address)
        .overrideAuthority(endpoint) // the name that TLS verifies
        .proxyDetector(target -> null)
        .disableRetry()
        .disableServiceConfigLookUp()
        .keepAliveTime(10, SECONDS) // too slow for a failover, but it replaces dead connections
        .directExecutor()
        .build();
  }

  /**
   * Replaces a channel that cannot connect. It would back off for up to two minutes, and keep a
   * certificate that has expired.
   */
  private synchronized ManagedChannel channel() {
    if (channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE
        && !channel.isShutdown()
        && reconnect.hasPassed()) {
      reconnect = Deadline.after(RECONNECT_MS);
      credentials.reload();
      channel.shutdown();
      channel = newChannel();
      channel.getState(true);
    }
    return channel;
  }

  boolean isAt(String hostAndPort) {
    return endpoint.equals(hostAndPort) || address.equals(hostAndPort);
  }

  /** Returns whether the address is known to belong to the endpoint at that time or later. */
  boolean isListedSince(long nanos) {
    return address.equals(endpoint) || listedNanos - nanos >= 0;
  }

  /** Returns whether the node is connected or has not been tried. If not, it keeps connecting. */
  boolean isUsable() {
    ConnectivityState state = channel().getState(false);
    return state == ConnectivityState.READY || state == ConnectivityState.IDLE;
  }

  @Override
  public String toString() {
    return address.equals(endpoint) ? address : endpoint + " (" + address + ")";
  }

  /** Starts one attempt. Cancelling the context or the future cancels it. */
  <Q, R> CompletableFuture<R> send(Context context, Rpc<Q, R> rpc, Q request, long timeoutMs) {
    var response = new CompletableFuture<R>();
    // The thread's own context may belong to a cancelled request of the application.
    context.run(
        () -> {
          ClientCall<Q, R> call =
              channel()
                  .newCall(
                      rpc.method(), CallOptions.DEFAULT.withDeadlineAfter(timeoutMs, MILLISECONDS));
          call.start(new ResponseListener<>(response), credentials.headers());
          call.request(1);
          call.sendMessage(request);
          call.halfClose();
          response.exceptionally(
              error -> {
                call.cancel("the attempt has ended", null);
                return null;
              });
        });
    return response;
  }

  CompletableFuture<StatusResponse> status(Context context, long timeoutMs) {
    return send(context, Rpc.STATUS, StatusRequest.getDefaultInstance(), timeoutMs);
  }

  /**
   * Fails a waiting call if this node stops answering. A frozen node keeps its connections open.
   */
  synchronized void probeDuring(CompletableFuture<?> call, long timeoutMs) {
    waiting.put(call, timeoutMs);
    call.whenComplete((response, error) -> waiting.remove(call));
    if (!probing) {
      probing = true;
      AFTER_PROBE_PAUSE.execute(this::probe);
    }
  }

  private void probe() {
    Map<CompletableFuture<?>, Long> calls;
    synchronized (this) {
      calls = new HashMap<>(waiting);
      if (calls.isEmpty()) {
        probing = false;
        return;
      }
    }
    status(Context.ROOT, Collections.max(calls.values()))
        .whenComplete(
            (response, error) -> {
              AFTER_PROBE_PAUSE.execute(this::probe);
              // A node that refuses the probe because of its load is alive.
              if (error != null
                  && Status.fromThrowable(error).getCode() != Status.Code.RESOURCE_EXHAUSTED) {
                calls.keySet().forEach(call -> call.completeExceptionally(error));
              }
            });
  }

  synchronized void close() {
    channel.shutdownNow();
  }

  private static final class ResponseListener<R> extends ClientCall.Listener<R> {
    private final CompletableFuture<R> response;

    ResponseListener(CompletableFuture<R> response) {
      this.response = response;
    }

    @Override
    public void onMessage(R message) {
      response.complete(message);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      if (!response.isDone()) {
        response.completeExceptionally(
            (status.isOk() ? Status.INTERNAL : status).asRuntimeException(trailers));
      }
    }
  }
}

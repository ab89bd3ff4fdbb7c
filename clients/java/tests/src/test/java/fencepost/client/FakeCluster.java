package fencepost.client;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import com.google.rpc.ErrorInfo;
import fencepost.v1.ClusterGrpc;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.GuardGrpc;
import fencepost.v1.GuardOuterClass.AdmitResponse;
import fencepost.v1.GuardOuterClass.Admitted;
import fencepost.v1.IssuerGrpc;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.EndedHow;
import fencepost.v1.IssuerOuterClass.Grant;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.Leader;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.PipelineRequest;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.ResumeRequest;
import fencepost.v1.IssuerOuterClass.ResumeResponse;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import fencepost.v1.IssuerOuterClass.WithdrawResponse;
import fencepost.v1.TicketsGrpc;
import io.grpc.Attributes;
import io.grpc.Context;
import io.grpc.Contexts;
import io.grpc.Grpc;
import io.grpc.InsecureServerCredentials;
import io.grpc.Metadata;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerCredentials;
import io.grpc.ServerInterceptor;
import io.grpc.ServerServiceDefinition;
import io.grpc.ServerTransportFilter;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.ServerCalls;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.SocketAddress;
import java.time.Duration;
import java.time.Instant;
import java.time.InstantSource;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import javax.net.ssl.SSLSession;

/**
 * Two gRPC nodes with one table of locks and no queue. Leases expire by a wall clock that only the
 * test moves, and that the clients read too.
 */
public final class FakeCluster implements AutoCloseable {
  static final long FLOOR = 1L << 53;

  /** As the result of a script: the node never responds. */
  static final Object SILENCE = new Object();

  record Call(int node, Object request) {}

  /** The client's end of the connection, during a script. */
  static final Context.Key<SocketAddress> PEER = Context.key("peer");

  /** The header with the access token, and the TLS session, during a script. */
  static final Context.Key<String> AUTHORIZATION = Context.key("authorization");

  static final Context.Key<SSLSession> SESSION = Context.key("session");

  private record Entry(AcquireRequest request, long token, long ttlMs, long sinceMs) {}

  final List<Call> calls = new CopyOnWriteArrayList<>();
  final List<String> ids = new CopyOnWriteArrayList<>(List.of("a".repeat(32), "a".repeat(32)));
  final AtomicLong lastToken = new AtomicLong(FLOOR);

  /** Returns a response builder, an exception, SILENCE, or null for the usual response. */
  volatile Function<Call, Object> script = call -> null;

  volatile String leader = "";

  volatile long leaderId;

  /** What the nodes say about themselves. Without touch, a timeout is taken for a failure. */
  volatile boolean inTouch;

  volatile boolean congested;

  /** Delays the responses to single calls that change state, as slow disks do. */
  volatile long commitMs;

  /** Is added to the ids of the nodes. A change makes them look like load balancers. */
  volatile long nodeIdOffset;

  /** The clients' ends of the open connections. */
  final Set<SocketAddress> connections = ConcurrentHashMap.newKeySet();

  /** Includes those that were refused. */
  final List<FakeStream> streams = new CopyOnWriteArrayList<>();

  /** The open watches that the script has left unanswered. */
  final List<ServerCallStreamObserver<WatchResponse>> watches = new CopyOnWriteArrayList<>();

  /** Runs for each new stream. By default, every request is a single call. */
  volatile Consumer<FakeStream> onStream = stream -> stream.end(Status.UNIMPLEMENTED.asException());

  private final AtomicLong nowMs = new AtomicLong();
  private final boolean onePort;
  private final int callsMax;
  private final List<Server> servers;
  private final List<FencepostClient> clients = new ArrayList<>();
  private final Map<String, Entry> locks = new HashMap<>();
  private final Set<ByteString> requestIds = new HashSet<>();

  /** Starts the nodes on two ports of one address. */
  public FakeCluster() {
    this(false, InsecureServerCredentials.create());
  }

  /** Nodes on one port need the address 127.0.0.2, which only Linux has by default. */
  FakeCluster(boolean onePort, ServerCredentials credentials) {
    this(onePort, credentials, Integer.MAX_VALUE);
  }

  /** Limits the calls on a connection, as a proxy does. */
  FakeCluster(int callsMax) {
    this(false, InsecureServerCredentials.create(), callsMax);
  }

  private FakeCluster(boolean onePort, ServerCredentials credentials, int callsMax) {
    this.onePort = onePort;
    this.callsMax = callsMax;
    Server first = start(0, 0, credentials);
    servers = List.of(first, start(1, onePort ? first.getPort() : 0, credentials));
  }

  /** Skips a test that needs the deadline or the cancellation of the current gRPC context. */
  static void assumeIntactContexts() {
    var context = Context.ROOT.withCancellation();
    context.cancel(null);
    context.run(
        () -> assumeTrue(Context.current().isCancelled(), "the tracing agent forks each context"));
  }

  /** Waits for a condition. */
  public static void eventually(BooleanSupplier condition) throws InterruptedException {
    Deadline deadline = Deadline.after(60_000);
    while (!condition.getAsBoolean()) {
      assertFalse(deadline.hasPassed(), "the condition did not become true");
      Thread.sleep(5);
    }
  }

  /** Returns a new client, which is closed with the cluster. */
  public FencepostClient client() {
    return client(options -> options);
  }

  /** Returns a new client with other options. */
  public FencepostClient client(UnaryOperator<ClientOptions> change) {
    var options =
        ClientOptions.defaults().endpoints(address(0), address(1)).timeout(Duration.ofMinutes(1));
    options.wallClock = clock();
    options.reloadMs = 0;
    var client = FencepostClient.create(change.apply(options));
    clients.add(client);
    return client;
  }

  /** Returns the wall clock. */
  public InstantSource clock() {
    return () -> Instant.ofEpochMilli(nowMs.get());
  }

  /** Moves the wall clock, as a suspend does. */
  public void advanceMinutes(long minutes) {
    advanceMs(minutes * 60_000);
  }

  void advanceMs(long ms) {
    nowMs.addAndGet(ms);
  }

  /** Returns whether the resource has a live grant. */
  public synchronized boolean isLocked(String resource) {
    Entry entry = locks.get(resource);
    return entry != null && nowMs.get() < entry.sinceMs + entry.ttlMs;
  }

  /** Returns how long the grant of a resource lasts without a renewal. */
  public synchronized long remainingMinutes(String resource) {
    Entry entry = locks.get(resource);
    return (entry.sinceMs + entry.ttlMs - nowMs.get()) / 60_000;
  }

  /** Returns the requests of a type that the nodes have received. */
  public <T> List<T> requests(Class<T> type) {
    return calls.stream().map(Call::request).filter(type::isInstance).map(type::cast).toList();
  }

  /** Returns the node that has received the last request of a type. */
  int lastNode(Class<?> type) {
    return calls.stream()
        .filter(call -> type.isInstance(call.request))
        .reduce((a, b) -> b)
        .orElseThrow()
        .node;
  }

  synchronized void forgetLocks() {
    locks.clear();
  }

  String address(int node) {
    return ip(node) + ":" + servers.get(node).getPort();
  }

  String ip(int node) {
    return onePort ? "127.0.0." + (node + 1) : "127.0.0.1";
  }

  /** Sends GOAWAY on the connections of a node, whose open calls continue. */
  void goAway(int node) {
    servers.get(node).shutdown();
  }

  /** Makes both nodes refuse all calls, or serve them again. */
  public void setOutage(boolean outage) {
    script = call -> outage ? error(Status.UNAVAILABLE, Map.of()) : null;
  }

  /** Replaces the script by one for a single type of request. */
  <T> void on(Class<T> type, Function<T, Object> respond) {
    script = call -> type.isInstance(call.request) ? respond.apply(type.cast(call.request)) : null;
  }

  ResponseHeader header(int node) {
    return ResponseHeader.newBuilder()
        .setClusterId(ids.get(node))
        .setIssuer("test")
        .setCongested(congested)
        .setNodeId(node + 1 + nodeIdOffset)
        .setAppliedIndex(calls.size())
        .setLeader(Leader.newBuilder().setNodeId(leaderId).setAddress(leader))
        .build();
  }

  static StatusRuntimeException error(Status status, Map<String, String> details) {
    return error(status, "", details);
  }

  static StatusRuntimeException error(Status status, String reason, Map<String, String> details) {
    var info =
        ErrorInfo.newBuilder()
            .setReason(reason)
            .putMetadata("effect", "none")
            .putAllMetadata(details)
            .build();
    return StatusProto.toStatusRuntimeException(
        com.google.rpc.Status.newBuilder()
            .setCode(status.getCode().value())
            .addDetails(Any.pack(info))
            .build());
  }

  synchronized AcquireResponse.Builder acquire(AcquireRequest request) {
    String resource = request.getResource();
    if (requestIds.add(request.getRequestId()) && !isLocked(resource)) {
      locks.put(
          resource,
          new Entry(request, lastToken.incrementAndGet(), request.getTtlMs(), nowMs.get()));
    }
    Entry entry = locks.get(resource);
    var response = AcquireResponse.newBuilder();
    if (entry == null) {
      response.getEndedBuilder().setHow(EndedHow.ENDED_HOW_EXPIRED);
    } else if (entry.request.getHolder().equals(request.getHolder())) {
      response.getGrantedBuilder().setLeaseMs(entry.ttlMs).getTokenBuilder().setValue(entry.token);
    } else {
      response.getHeldBuilder().setHolder(entry.request.getHolder());
    }
    return response;
  }

  synchronized ResumeResponse.Builder resume(ResumeRequest request) {
    var response = ResumeResponse.newBuilder();
    Entry entry = locks.get(request.getResource());
    if (entry != null && entry.token == request.getToken()) {
      var acquire = entry.request.toBuilder().setRequestId(request.getRequestId()).build();
      entry = new Entry(acquire, lastToken.incrementAndGet(), request.getTtlMs(), nowMs.get());
      locks.put(request.getResource(), entry);
    }
    if (entry != null && entry.request.getRequestId().equals(request.getRequestId())) {
      response.getGrantedBuilder().setLeaseMs(entry.ttlMs).getTokenBuilder().setValue(entry.token);
      response.getGrantedBuilder().setReplayed(request.getAttempt() > 1);
    } else {
      response.getRefusedBuilder().setHow(EndedHow.ENDED_HOW_SUPERSEDED);
    }
    return response;
  }

  synchronized RenewResponse.Builder renew(RenewRequest request) {
    var response = RenewResponse.newBuilder();
    for (RenewItem item : request.getItemsList()) {
      Entry entry = locks.get(item.getResource());
      if (isLocked(item.getResource()) && entry.token == item.getToken()) {
        long ttlMs = item.getTtlMs() == 0 ? entry.ttlMs : item.getTtlMs();
        locks.put(item.getResource(), new Entry(entry.request, entry.token, ttlMs, nowMs.get()));
        response.addOutcomesBuilder().getRenewedBuilder().setLeaseMs(ttlMs);
      } else {
        response.addOutcomesBuilder().getEndedBuilder().setHow(EndedHow.ENDED_HOW_EXPIRED);
      }
    }
    return response;
  }

  private synchronized ReleaseResponse.Builder release(ReleaseRequest request) {
    locks.computeIfPresent(
        request.getResource(), (name, entry) -> entry.token == request.getToken() ? null : entry);
    return ReleaseResponse.newBuilder();
  }

  private synchronized WithdrawResponse.Builder withdraw(WithdrawRequest request) {
    var response = WithdrawResponse.newBuilder();
    Entry entry = locks.get(request.getResource());
    if (entry != null && entry.request.getRequestId().equals(request.getRequestId())) {
      response.getGrantedBuilder().getTokenBuilder().setValue(entry.token);
    }
    return response;
  }

  private synchronized InspectResponse.Builder inspect(InspectRequest request) {
    var response = InspectResponse.newBuilder();
    if (isLocked(request.getResource())) {
      response.setGrant(grant(request.getResource()));
    }
    return response;
  }

  private synchronized ListResponse.Builder list(ListRequest request) {
    var response = ListResponse.newBuilder();
    locks.keySet().stream()
        .filter(resource -> resource.startsWith(request.getPrefix()) && isLocked(resource))
        .forEach(resource -> response.addGrants(grant(resource)));
    return response;
  }

  synchronized Grant grant(String resource) {
    Entry entry = locks.get(resource);
    var grant = Grant.newBuilder().setResource(resource).setHolder(entry.request.getHolder());
    grant.getTokenBuilder().setValue(entry.token);
    return grant.build();
  }

  private Server start(int node, int port, ServerCredentials credentials) {
    var issuer = ServerServiceDefinition.builder(IssuerGrpc.SERVICE_NAME);
    var cluster = ServerServiceDefinition.builder(ClusterGrpc.SERVICE_NAME);
    var guard = ServerServiceDefinition.builder(GuardGrpc.SERVICE_NAME);
    serve(
        guard,
        node,
        Rpc.ADMIT,
        request -> AdmitResponse.newBuilder().setAdmitted(Admitted.newBuilder()));
    var tickets = ServerServiceDefinition.builder(TicketsGrpc.SERVICE_NAME);
    serve(tickets, node, Rpc.RESUME, this::resume);
    serve(issuer, node, Rpc.ACQUIRE, this::acquire);
    serve(issuer, node, Rpc.RENEW, this::renew);
    serve(issuer, node, Rpc.RELEASE, this::release);
    serve(issuer, node, Rpc.WITHDRAW, this::withdraw);
    serve(issuer, node, Rpc.INSPECT, this::inspect);
    serve(issuer, node, Rpc.LIST, this::list);
    issuer.addMethod(
        Rpc.WATCH.method(),
        ServerCalls.asyncServerStreamingCall((request, observer) -> {
          Object result = respond(node, request, any -> SILENCE);
          if (result == SILENCE) {
            var watch = (ServerCallStreamObserver<WatchResponse>) observer;
            watch.setOnCancelHandler(() -> watches.remove(watch));
            watches.add(watch);
          }
          reply(Rpc.WATCH, observer, result);
        }));
    issuer.addMethod(
        IssuerGrpc.getPipelineMethod(),
        ServerCalls.asyncBidiStreamingCall(responses -> {
          var stream = new FakeStream(responses, request -> operate(node, request));
          streams.add(stream);
          onStream.accept(stream);
          return stream;
        }));
    serve(
        cluster,
        node,
        Rpc.STATUS,
        request -> StatusResponse.newBuilder().setFloor(lastToken.get()).setInTouch(inTouch));
    try {
      return NettyServerBuilder.forAddress(new InetSocketAddress(ip(node), port), credentials)
          .directExecutor()
          .maxConcurrentCallsPerConnection(callsMax)
          .intercept(new PeerRecorder())
          .addTransportFilter(new ConnectionRecorder())
          .addService(issuer.build())
          .addService(cluster.build())
          .addService(guard.build())
          .addService(tickets.build())
          .build()
          .start();
    } catch (IOException e) {
      throw new IllegalStateException(e);
    }
  }

  private <Q> Object respond(int node, Q request, Function<Q, Object> usual) {
    var call = new Call(node, request);
    calls.add(call);
    Object result = Objects.requireNonNullElseGet(script.apply(call), () -> usual.apply(request));
    if (result instanceof Message.Builder response) {
      response.setField(response.getDescriptorForType().findFieldByName("header"), header(node));
    }
    return result;
  }

  private Object operate(int node, PipelineRequest request) {
    return switch (request.getOperationCase()) {
      case ACQUIRE -> respond(node, request.getAcquire(), this::acquire);
      case RELEASE -> respond(node, request.getRelease(), this::release);
      default -> error(Status.INVALID_ARGUMENT, Map.of());
    };
  }

  private <Q, R> void serve(
      ServerServiceDefinition.Builder service, int node, Rpc<Q, R> rpc, Function<Q, Object> usual) {
    service.addMethod(
        rpc.method(),
        ServerCalls.asyncUnaryCall((request, observer) -> {
          Object result = respond(node, request, usual);
          Executor disk =
              commitMs > 0 && rpc.changesState()
                  ? CompletableFuture.delayedExecutor(commitMs, MILLISECONDS, Runnable::run)
                  : Runnable::run;
          disk.execute(() -> reply(rpc, observer, result));
        }));
  }

  private static <R> void reply(Rpc<?, R> rpc, StreamObserver<R> observer, Object result) {
    if (result instanceof Throwable error) {
      observer.onError(error);
    } else if (result instanceof Message.Builder response) {
      observer.onNext(rpc.method().parseResponse(response.build().toByteString().newInput()));
      observer.onCompleted();
    }
  }

  @Override
  public void close() {
    script = call -> null;
    clients.forEach(client -> client.beginShutdown(Duration.ZERO).close());
    servers.forEach(Server::shutdownNow);
  }

  private final class ConnectionRecorder extends ServerTransportFilter {
    @Override
    public Attributes transportReady(Attributes transport) {
      connections.add(transport.get(Grpc.TRANSPORT_ATTR_REMOTE_ADDR));
      return transport;
    }

    @Override
    public void transportTerminated(Attributes transport) {
      if (transport != null) { // It is null after a failed handshake.
        connections.remove(transport.get(Grpc.TRANSPORT_ATTR_REMOTE_ADDR));
      }
    }
  }

  private static final class PeerRecorder implements ServerInterceptor {
    @Override
    public <Q, R> ServerCall.Listener<Q> interceptCall(
        ServerCall<Q, R> call, Metadata headers, ServerCallHandler<Q, R> next) {
      SocketAddress peer = call.getAttributes().get(Grpc.TRANSPORT_ATTR_REMOTE_ADDR);
      SSLSession session = call.getAttributes().get(Grpc.TRANSPORT_ATTR_SSL_SESSION);
      String token =
          headers.get(Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER));
      var context =
          Context.current().withValues(PEER, peer, SESSION, session, AUTHORIZATION, token);
      return Contexts.interceptCall(context, call, headers, next);
    }
  }
}

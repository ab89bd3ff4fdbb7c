package fencepost.v1;

import static io.grpc.MethodDescriptor.generateFullMethodName;

/**
 * <pre>
 * Grants exclusive leases on named resources. Each grant carries a fencing token that is greater than the
 * token of every grant acknowledged before the request was sent.
 * </pre>
 */
@io.grpc.stub.annotations.GrpcGenerated
public final class IssuerGrpc {

  private IssuerGrpc() {}

  public static final java.lang.String SERVICE_NAME = "fencepost.v1.Issuer";

  // Static method descriptors that strictly reflect the proto.
  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.AcquireRequest,
      fencepost.v1.IssuerOuterClass.AcquireResponse> getAcquireMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Acquire",
      requestType = fencepost.v1.IssuerOuterClass.AcquireRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.AcquireResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.AcquireRequest,
      fencepost.v1.IssuerOuterClass.AcquireResponse> getAcquireMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.AcquireRequest, fencepost.v1.IssuerOuterClass.AcquireResponse> getAcquireMethod;
    if ((getAcquireMethod = IssuerGrpc.getAcquireMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getAcquireMethod = IssuerGrpc.getAcquireMethod) == null) {
          IssuerGrpc.getAcquireMethod = getAcquireMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.AcquireRequest, fencepost.v1.IssuerOuterClass.AcquireResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Acquire"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.AcquireRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.AcquireResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("Acquire"))
              .build();
        }
      }
    }
    return getAcquireMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.WithdrawRequest,
      fencepost.v1.IssuerOuterClass.WithdrawResponse> getWithdrawMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Withdraw",
      requestType = fencepost.v1.IssuerOuterClass.WithdrawRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.WithdrawResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.WithdrawRequest,
      fencepost.v1.IssuerOuterClass.WithdrawResponse> getWithdrawMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.WithdrawRequest, fencepost.v1.IssuerOuterClass.WithdrawResponse> getWithdrawMethod;
    if ((getWithdrawMethod = IssuerGrpc.getWithdrawMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getWithdrawMethod = IssuerGrpc.getWithdrawMethod) == null) {
          IssuerGrpc.getWithdrawMethod = getWithdrawMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.WithdrawRequest, fencepost.v1.IssuerOuterClass.WithdrawResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Withdraw"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.WithdrawRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.WithdrawResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("Withdraw"))
              .build();
        }
      }
    }
    return getWithdrawMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.RenewRequest,
      fencepost.v1.IssuerOuterClass.RenewResponse> getRenewMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Renew",
      requestType = fencepost.v1.IssuerOuterClass.RenewRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.RenewResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.RenewRequest,
      fencepost.v1.IssuerOuterClass.RenewResponse> getRenewMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.RenewRequest, fencepost.v1.IssuerOuterClass.RenewResponse> getRenewMethod;
    if ((getRenewMethod = IssuerGrpc.getRenewMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getRenewMethod = IssuerGrpc.getRenewMethod) == null) {
          IssuerGrpc.getRenewMethod = getRenewMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.RenewRequest, fencepost.v1.IssuerOuterClass.RenewResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Renew"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.RenewRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.RenewResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("Renew"))
              .build();
        }
      }
    }
    return getRenewMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.ReleaseRequest,
      fencepost.v1.IssuerOuterClass.ReleaseResponse> getReleaseMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Release",
      requestType = fencepost.v1.IssuerOuterClass.ReleaseRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.ReleaseResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.ReleaseRequest,
      fencepost.v1.IssuerOuterClass.ReleaseResponse> getReleaseMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.ReleaseRequest, fencepost.v1.IssuerOuterClass.ReleaseResponse> getReleaseMethod;
    if ((getReleaseMethod = IssuerGrpc.getReleaseMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getReleaseMethod = IssuerGrpc.getReleaseMethod) == null) {
          IssuerGrpc.getReleaseMethod = getReleaseMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.ReleaseRequest, fencepost.v1.IssuerOuterClass.ReleaseResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Release"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.ReleaseRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.ReleaseResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("Release"))
              .build();
        }
      }
    }
    return getReleaseMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.InspectRequest,
      fencepost.v1.IssuerOuterClass.InspectResponse> getInspectMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Inspect",
      requestType = fencepost.v1.IssuerOuterClass.InspectRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.InspectResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.InspectRequest,
      fencepost.v1.IssuerOuterClass.InspectResponse> getInspectMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.InspectRequest, fencepost.v1.IssuerOuterClass.InspectResponse> getInspectMethod;
    if ((getInspectMethod = IssuerGrpc.getInspectMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getInspectMethod = IssuerGrpc.getInspectMethod) == null) {
          IssuerGrpc.getInspectMethod = getInspectMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.InspectRequest, fencepost.v1.IssuerOuterClass.InspectResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Inspect"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.InspectRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.InspectResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("Inspect"))
              .build();
        }
      }
    }
    return getInspectMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.ListRequest,
      fencepost.v1.IssuerOuterClass.ListResponse> getListMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "List",
      requestType = fencepost.v1.IssuerOuterClass.ListRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.ListResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.ListRequest,
      fencepost.v1.IssuerOuterClass.ListResponse> getListMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.ListRequest, fencepost.v1.IssuerOuterClass.ListResponse> getListMethod;
    if ((getListMethod = IssuerGrpc.getListMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getListMethod = IssuerGrpc.getListMethod) == null) {
          IssuerGrpc.getListMethod = getListMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.ListRequest, fencepost.v1.IssuerOuterClass.ListResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "List"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.ListRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.ListResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("List"))
              .build();
        }
      }
    }
    return getListMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.PipelineRequest,
      fencepost.v1.IssuerOuterClass.PipelineResponse> getPipelineMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Pipeline",
      requestType = fencepost.v1.IssuerOuterClass.PipelineRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.PipelineResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.BIDI_STREAMING)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.PipelineRequest,
      fencepost.v1.IssuerOuterClass.PipelineResponse> getPipelineMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.PipelineRequest, fencepost.v1.IssuerOuterClass.PipelineResponse> getPipelineMethod;
    if ((getPipelineMethod = IssuerGrpc.getPipelineMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getPipelineMethod = IssuerGrpc.getPipelineMethod) == null) {
          IssuerGrpc.getPipelineMethod = getPipelineMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.PipelineRequest, fencepost.v1.IssuerOuterClass.PipelineResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.BIDI_STREAMING)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Pipeline"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.PipelineRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.PipelineResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("Pipeline"))
              .build();
        }
      }
    }
    return getPipelineMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.WatchRequest,
      fencepost.v1.IssuerOuterClass.WatchResponse> getWatchMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Watch",
      requestType = fencepost.v1.IssuerOuterClass.WatchRequest.class,
      responseType = fencepost.v1.IssuerOuterClass.WatchResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.SERVER_STREAMING)
  public static io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.WatchRequest,
      fencepost.v1.IssuerOuterClass.WatchResponse> getWatchMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.IssuerOuterClass.WatchRequest, fencepost.v1.IssuerOuterClass.WatchResponse> getWatchMethod;
    if ((getWatchMethod = IssuerGrpc.getWatchMethod) == null) {
      synchronized (IssuerGrpc.class) {
        if ((getWatchMethod = IssuerGrpc.getWatchMethod) == null) {
          IssuerGrpc.getWatchMethod = getWatchMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.IssuerOuterClass.WatchRequest, fencepost.v1.IssuerOuterClass.WatchResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.SERVER_STREAMING)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Watch"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.WatchRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.IssuerOuterClass.WatchResponse.getDefaultInstance()))
              .setSchemaDescriptor(new IssuerMethodDescriptorSupplier("Watch"))
              .build();
        }
      }
    }
    return getWatchMethod;
  }

  /**
   * Creates a new async stub that supports all call types for the service
   */
  public static IssuerStub newStub(io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<IssuerStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<IssuerStub>() {
        @java.lang.Override
        public IssuerStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new IssuerStub(channel, callOptions);
        }
      };
    return IssuerStub.newStub(factory, channel);
  }

  /**
   * Creates a new blocking-style stub that supports all types of calls on the service
   */
  public static IssuerBlockingV2Stub newBlockingV2Stub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<IssuerBlockingV2Stub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<IssuerBlockingV2Stub>() {
        @java.lang.Override
        public IssuerBlockingV2Stub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new IssuerBlockingV2Stub(channel, callOptions);
        }
      };
    return IssuerBlockingV2Stub.newStub(factory, channel);
  }

  /**
   * Creates a new blocking-style stub that supports unary and streaming output calls on the service
   */
  public static IssuerBlockingStub newBlockingStub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<IssuerBlockingStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<IssuerBlockingStub>() {
        @java.lang.Override
        public IssuerBlockingStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new IssuerBlockingStub(channel, callOptions);
        }
      };
    return IssuerBlockingStub.newStub(factory, channel);
  }

  /**
   * Creates a new ListenableFuture-style stub that supports unary calls on the service
   */
  public static IssuerFutureStub newFutureStub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<IssuerFutureStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<IssuerFutureStub>() {
        @java.lang.Override
        public IssuerFutureStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new IssuerFutureStub(channel, callOptions);
        }
      };
    return IssuerFutureStub.newStub(factory, channel);
  }

  /**
   * <pre>
   * Grants exclusive leases on named resources. Each grant carries a fencing token that is greater than the
   * token of every grant acknowledged before the request was sent.
   * </pre>
   */
  public interface AsyncService {

    /**
     * <pre>
     * Acquires a resource. It is granted if it is free, or if the same holder has it; the holder's earlier
     * grant is then superseded and the new token is higher. Otherwise a request without a wait is answered with
     * `held` and changes nothing. A request with a wait joins the resource's queue, first come, first served;
     * the response comes when it is granted or its wait ends.
     * A waiter keeps its position only while a call for it is open at some node. After a lost connection,
     * immediately send the same request id to any node, with a higher attempt and the same wait. The position
     * is kept for 2 s, of which half a second may have passed when a node fails. To leave the queue, call
     * Withdraw.
     * A grant from the queue starts with a lease of at most 2 s, because the waiter may have crashed. Send a
     * Renew at once: the first one claims the grant and extends the lease to the full TTL.
     * </pre>
     */
    default void acquire(fencepost.v1.IssuerOuterClass.AcquireRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.AcquireResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getAcquireMethod(), responseObserver);
    }

    /**
     * <pre>
     * Leaves the queue. It never ends a grant; if the request was granted, the response says so, and the caller
     * can release it. It may be repeated. It may also overtake the Acquire: copies of the Acquire up to this
     * attempt are then answered with `left`.
     * </pre>
     */
    default void withdraw(fencepost.v1.IssuerOuterClass.WithdrawRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.WithdrawResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getWithdrawMethod(), responseObserver);
    }

    /**
     * <pre>
     * Renews leases: each lasts its full TTL again, from the moment the renewal is applied. The token does not
     * change. One request may renew many grants. Each has its own outcome, and an ended one does not fail the
     * others. A holder should renew every third of the TTL.
     * </pre>
     */
    default void renew(fencepost.v1.IssuerOuterClass.RenewRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.RenewResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getRenewMethod(), responseObserver);
    }

    /**
     * <pre>
     * Releases a grant. It may be repeated: the outcome is `released` again.
     * </pre>
     */
    default void release(fencepost.v1.IssuerOuterClass.ReleaseRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.ReleaseResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getReleaseMethod(), responseObserver);
    }

    /**
     * <pre>
     * Returns the current grant of a resource. Linearizable: it reflects every grant acknowledged before the
     * call.
     * </pre>
     */
    default void inspect(fencepost.v1.IssuerOuterClass.InspectRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.InspectResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getInspectMethod(), responseObserver);
    }

    /**
     * <pre>
     * Lists the live grants of resources with a given prefix, in byte order of their names, in pages. Each page
     * is linearizable, but different pages may show different moments.
     * </pre>
     */
    default void list(fencepost.v1.IssuerOuterClass.ListRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.ListResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getListMethod(), responseObserver);
    }

    /**
     * <pre>
     * Runs any number of the operations above concurrently on one stream. The caller numbers each request, and
     * the response has the same number. Responses arrive in any order, and concurrent operations may take
     * effect in any order: await a response before sending a request that depends on it. Reusing the number of
     * a request in progress fails the second request. HTTP/2 flow control slows down a caller with too many
     * requests in progress, and a node whose responses are not read. Closing the stream ends no lease. Waiters
     * lose their open calls, as after any lost connection.
     * </pre>
     */
    default io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.PipelineRequest> pipeline(
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.PipelineResponse> responseObserver) {
      return io.grpc.stub.ServerCalls.asyncUnimplementedStreamingCall(getPipelineMethod(), responseObserver);
    }

    /**
     * <pre>
     * Streams the events of one resource, or of all resources with a prefix: each event once and in order, from
     * now or from the cursor of an earlier message, at any node. A message contains all matching events of one
     * log entry. A message without events reports progress: everything up to its cursor has been delivered. The
     * first message comes at once, is such a report, and has the cursor where the watch begins. A watch runs
     * until one side ends it: send no deadline.
     * A node keeps a bounded history. A watch ends with OUT_OF_RANGE / HISTORY_LOST, never with a silent gap,
     * if its cursor is older than the history, belongs to another cluster (after a restore) or lies in the
     * future, or if the client reads too slowly. "oldest_index" is the first index that is still available. In
     * this case call List, and start a new watch from the applied_index in its header. A node that loses its
     * leader ends the stream with UNAVAILABLE / NO_LEADER, and a node that shuts down with STOPPING: resume at
     * another node from the last cursor. The number of watches at a node is limited (RESOURCE_EXHAUSTED /
     * LIMIT). At the limit, the client with the most watches loses one to a new client in the same way.
     * </pre>
     */
    default void watch(fencepost.v1.IssuerOuterClass.WatchRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.WatchResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getWatchMethod(), responseObserver);
    }
  }

  /**
   * Base class for the server implementation of the service Issuer.
   * <pre>
   * Grants exclusive leases on named resources. Each grant carries a fencing token that is greater than the
   * token of every grant acknowledged before the request was sent.
   * </pre>
   */
  public static abstract class IssuerImplBase
      implements io.grpc.BindableService, AsyncService {

    @java.lang.Override public final io.grpc.ServerServiceDefinition bindService() {
      return IssuerGrpc.bindService(this);
    }
  }

  /**
   * A stub to allow clients to do asynchronous rpc calls to service Issuer.
   * <pre>
   * Grants exclusive leases on named resources. Each grant carries a fencing token that is greater than the
   * token of every grant acknowledged before the request was sent.
   * </pre>
   */
  public static final class IssuerStub
      extends io.grpc.stub.AbstractAsyncStub<IssuerStub> {
    private IssuerStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected IssuerStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new IssuerStub(channel, callOptions);
    }

    /**
     * <pre>
     * Acquires a resource. It is granted if it is free, or if the same holder has it; the holder's earlier
     * grant is then superseded and the new token is higher. Otherwise a request without a wait is answered with
     * `held` and changes nothing. A request with a wait joins the resource's queue, first come, first served;
     * the response comes when it is granted or its wait ends.
     * A waiter keeps its position only while a call for it is open at some node. After a lost connection,
     * immediately send the same request id to any node, with a higher attempt and the same wait. The position
     * is kept for 2 s, of which half a second may have passed when a node fails. To leave the queue, call
     * Withdraw.
     * A grant from the queue starts with a lease of at most 2 s, because the waiter may have crashed. Send a
     * Renew at once: the first one claims the grant and extends the lease to the full TTL.
     * </pre>
     */
    public void acquire(fencepost.v1.IssuerOuterClass.AcquireRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.AcquireResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getAcquireMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Leaves the queue. It never ends a grant; if the request was granted, the response says so, and the caller
     * can release it. It may be repeated. It may also overtake the Acquire: copies of the Acquire up to this
     * attempt are then answered with `left`.
     * </pre>
     */
    public void withdraw(fencepost.v1.IssuerOuterClass.WithdrawRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.WithdrawResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getWithdrawMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Renews leases: each lasts its full TTL again, from the moment the renewal is applied. The token does not
     * change. One request may renew many grants. Each has its own outcome, and an ended one does not fail the
     * others. A holder should renew every third of the TTL.
     * </pre>
     */
    public void renew(fencepost.v1.IssuerOuterClass.RenewRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.RenewResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getRenewMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Releases a grant. It may be repeated: the outcome is `released` again.
     * </pre>
     */
    public void release(fencepost.v1.IssuerOuterClass.ReleaseRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.ReleaseResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getReleaseMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Returns the current grant of a resource. Linearizable: it reflects every grant acknowledged before the
     * call.
     * </pre>
     */
    public void inspect(fencepost.v1.IssuerOuterClass.InspectRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.InspectResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getInspectMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Lists the live grants of resources with a given prefix, in byte order of their names, in pages. Each page
     * is linearizable, but different pages may show different moments.
     * </pre>
     */
    public void list(fencepost.v1.IssuerOuterClass.ListRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.ListResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getListMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Runs any number of the operations above concurrently on one stream. The caller numbers each request, and
     * the response has the same number. Responses arrive in any order, and concurrent operations may take
     * effect in any order: await a response before sending a request that depends on it. Reusing the number of
     * a request in progress fails the second request. HTTP/2 flow control slows down a caller with too many
     * requests in progress, and a node whose responses are not read. Closing the stream ends no lease. Waiters
     * lose their open calls, as after any lost connection.
     * </pre>
     */
    public io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.PipelineRequest> pipeline(
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.PipelineResponse> responseObserver) {
      return io.grpc.stub.ClientCalls.asyncBidiStreamingCall(
          getChannel().newCall(getPipelineMethod(), getCallOptions()), responseObserver);
    }

    /**
     * <pre>
     * Streams the events of one resource, or of all resources with a prefix: each event once and in order, from
     * now or from the cursor of an earlier message, at any node. A message contains all matching events of one
     * log entry. A message without events reports progress: everything up to its cursor has been delivered. The
     * first message comes at once, is such a report, and has the cursor where the watch begins. A watch runs
     * until one side ends it: send no deadline.
     * A node keeps a bounded history. A watch ends with OUT_OF_RANGE / HISTORY_LOST, never with a silent gap,
     * if its cursor is older than the history, belongs to another cluster (after a restore) or lies in the
     * future, or if the client reads too slowly. "oldest_index" is the first index that is still available. In
     * this case call List, and start a new watch from the applied_index in its header. A node that loses its
     * leader ends the stream with UNAVAILABLE / NO_LEADER, and a node that shuts down with STOPPING: resume at
     * another node from the last cursor. The number of watches at a node is limited (RESOURCE_EXHAUSTED /
     * LIMIT). At the limit, the client with the most watches loses one to a new client in the same way.
     * </pre>
     */
    public void watch(fencepost.v1.IssuerOuterClass.WatchRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.WatchResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncServerStreamingCall(
          getChannel().newCall(getWatchMethod(), getCallOptions()), request, responseObserver);
    }
  }

  /**
   * A stub to allow clients to do synchronous rpc calls to service Issuer.
   * <pre>
   * Grants exclusive leases on named resources. Each grant carries a fencing token that is greater than the
   * token of every grant acknowledged before the request was sent.
   * </pre>
   */
  public static final class IssuerBlockingV2Stub
      extends io.grpc.stub.AbstractBlockingStub<IssuerBlockingV2Stub> {
    private IssuerBlockingV2Stub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected IssuerBlockingV2Stub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new IssuerBlockingV2Stub(channel, callOptions);
    }

    /**
     * <pre>
     * Acquires a resource. It is granted if it is free, or if the same holder has it; the holder's earlier
     * grant is then superseded and the new token is higher. Otherwise a request without a wait is answered with
     * `held` and changes nothing. A request with a wait joins the resource's queue, first come, first served;
     * the response comes when it is granted or its wait ends.
     * A waiter keeps its position only while a call for it is open at some node. After a lost connection,
     * immediately send the same request id to any node, with a higher attempt and the same wait. The position
     * is kept for 2 s, of which half a second may have passed when a node fails. To leave the queue, call
     * Withdraw.
     * A grant from the queue starts with a lease of at most 2 s, because the waiter may have crashed. Send a
     * Renew at once: the first one claims the grant and extends the lease to the full TTL.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.AcquireResponse acquire(fencepost.v1.IssuerOuterClass.AcquireRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getAcquireMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Leaves the queue. It never ends a grant; if the request was granted, the response says so, and the caller
     * can release it. It may be repeated. It may also overtake the Acquire: copies of the Acquire up to this
     * attempt are then answered with `left`.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.WithdrawResponse withdraw(fencepost.v1.IssuerOuterClass.WithdrawRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getWithdrawMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Renews leases: each lasts its full TTL again, from the moment the renewal is applied. The token does not
     * change. One request may renew many grants. Each has its own outcome, and an ended one does not fail the
     * others. A holder should renew every third of the TTL.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.RenewResponse renew(fencepost.v1.IssuerOuterClass.RenewRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getRenewMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Releases a grant. It may be repeated: the outcome is `released` again.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.ReleaseResponse release(fencepost.v1.IssuerOuterClass.ReleaseRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getReleaseMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Returns the current grant of a resource. Linearizable: it reflects every grant acknowledged before the
     * call.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.InspectResponse inspect(fencepost.v1.IssuerOuterClass.InspectRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getInspectMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Lists the live grants of resources with a given prefix, in byte order of their names, in pages. Each page
     * is linearizable, but different pages may show different moments.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.ListResponse list(fencepost.v1.IssuerOuterClass.ListRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getListMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Runs any number of the operations above concurrently on one stream. The caller numbers each request, and
     * the response has the same number. Responses arrive in any order, and concurrent operations may take
     * effect in any order: await a response before sending a request that depends on it. Reusing the number of
     * a request in progress fails the second request. HTTP/2 flow control slows down a caller with too many
     * requests in progress, and a node whose responses are not read. Closing the stream ends no lease. Waiters
     * lose their open calls, as after any lost connection.
     * </pre>
     */
    @io.grpc.ExperimentalApi("https://github.com/grpc/grpc-java/issues/10918")
    public io.grpc.stub.BlockingClientCall<fencepost.v1.IssuerOuterClass.PipelineRequest, fencepost.v1.IssuerOuterClass.PipelineResponse>
        pipeline() {
      return io.grpc.stub.ClientCalls.blockingBidiStreamingCall(
          getChannel(), getPipelineMethod(), getCallOptions());
    }

    /**
     * <pre>
     * Streams the events of one resource, or of all resources with a prefix: each event once and in order, from
     * now or from the cursor of an earlier message, at any node. A message contains all matching events of one
     * log entry. A message without events reports progress: everything up to its cursor has been delivered. The
     * first message comes at once, is such a report, and has the cursor where the watch begins. A watch runs
     * until one side ends it: send no deadline.
     * A node keeps a bounded history. A watch ends with OUT_OF_RANGE / HISTORY_LOST, never with a silent gap,
     * if its cursor is older than the history, belongs to another cluster (after a restore) or lies in the
     * future, or if the client reads too slowly. "oldest_index" is the first index that is still available. In
     * this case call List, and start a new watch from the applied_index in its header. A node that loses its
     * leader ends the stream with UNAVAILABLE / NO_LEADER, and a node that shuts down with STOPPING: resume at
     * another node from the last cursor. The number of watches at a node is limited (RESOURCE_EXHAUSTED /
     * LIMIT). At the limit, the client with the most watches loses one to a new client in the same way.
     * </pre>
     */
    @io.grpc.ExperimentalApi("https://github.com/grpc/grpc-java/issues/10918")
    public io.grpc.stub.BlockingClientCall<?, fencepost.v1.IssuerOuterClass.WatchResponse>
        watch(fencepost.v1.IssuerOuterClass.WatchRequest request) {
      return io.grpc.stub.ClientCalls.blockingV2ServerStreamingCall(
          getChannel(), getWatchMethod(), getCallOptions(), request);
    }
  }

  /**
   * A stub to allow clients to do limited synchronous rpc calls to service Issuer.
   * <pre>
   * Grants exclusive leases on named resources. Each grant carries a fencing token that is greater than the
   * token of every grant acknowledged before the request was sent.
   * </pre>
   */
  public static final class IssuerBlockingStub
      extends io.grpc.stub.AbstractBlockingStub<IssuerBlockingStub> {
    private IssuerBlockingStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected IssuerBlockingStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new IssuerBlockingStub(channel, callOptions);
    }

    /**
     * <pre>
     * Acquires a resource. It is granted if it is free, or if the same holder has it; the holder's earlier
     * grant is then superseded and the new token is higher. Otherwise a request without a wait is answered with
     * `held` and changes nothing. A request with a wait joins the resource's queue, first come, first served;
     * the response comes when it is granted or its wait ends.
     * A waiter keeps its position only while a call for it is open at some node. After a lost connection,
     * immediately send the same request id to any node, with a higher attempt and the same wait. The position
     * is kept for 2 s, of which half a second may have passed when a node fails. To leave the queue, call
     * Withdraw.
     * A grant from the queue starts with a lease of at most 2 s, because the waiter may have crashed. Send a
     * Renew at once: the first one claims the grant and extends the lease to the full TTL.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.AcquireResponse acquire(fencepost.v1.IssuerOuterClass.AcquireRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getAcquireMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Leaves the queue. It never ends a grant; if the request was granted, the response says so, and the caller
     * can release it. It may be repeated. It may also overtake the Acquire: copies of the Acquire up to this
     * attempt are then answered with `left`.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.WithdrawResponse withdraw(fencepost.v1.IssuerOuterClass.WithdrawRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getWithdrawMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Renews leases: each lasts its full TTL again, from the moment the renewal is applied. The token does not
     * change. One request may renew many grants. Each has its own outcome, and an ended one does not fail the
     * others. A holder should renew every third of the TTL.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.RenewResponse renew(fencepost.v1.IssuerOuterClass.RenewRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getRenewMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Releases a grant. It may be repeated: the outcome is `released` again.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.ReleaseResponse release(fencepost.v1.IssuerOuterClass.ReleaseRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getReleaseMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Returns the current grant of a resource. Linearizable: it reflects every grant acknowledged before the
     * call.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.InspectResponse inspect(fencepost.v1.IssuerOuterClass.InspectRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getInspectMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Lists the live grants of resources with a given prefix, in byte order of their names, in pages. Each page
     * is linearizable, but different pages may show different moments.
     * </pre>
     */
    public fencepost.v1.IssuerOuterClass.ListResponse list(fencepost.v1.IssuerOuterClass.ListRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getListMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Streams the events of one resource, or of all resources with a prefix: each event once and in order, from
     * now or from the cursor of an earlier message, at any node. A message contains all matching events of one
     * log entry. A message without events reports progress: everything up to its cursor has been delivered. The
     * first message comes at once, is such a report, and has the cursor where the watch begins. A watch runs
     * until one side ends it: send no deadline.
     * A node keeps a bounded history. A watch ends with OUT_OF_RANGE / HISTORY_LOST, never with a silent gap,
     * if its cursor is older than the history, belongs to another cluster (after a restore) or lies in the
     * future, or if the client reads too slowly. "oldest_index" is the first index that is still available. In
     * this case call List, and start a new watch from the applied_index in its header. A node that loses its
     * leader ends the stream with UNAVAILABLE / NO_LEADER, and a node that shuts down with STOPPING: resume at
     * another node from the last cursor. The number of watches at a node is limited (RESOURCE_EXHAUSTED /
     * LIMIT). At the limit, the client with the most watches loses one to a new client in the same way.
     * </pre>
     */
    public java.util.Iterator<fencepost.v1.IssuerOuterClass.WatchResponse> watch(
        fencepost.v1.IssuerOuterClass.WatchRequest request) {
      return io.grpc.stub.ClientCalls.blockingServerStreamingCall(
          getChannel(), getWatchMethod(), getCallOptions(), request);
    }
  }

  /**
   * A stub to allow clients to do ListenableFuture-style rpc calls to service Issuer.
   * <pre>
   * Grants exclusive leases on named resources. Each grant carries a fencing token that is greater than the
   * token of every grant acknowledged before the request was sent.
   * </pre>
   */
  public static final class IssuerFutureStub
      extends io.grpc.stub.AbstractFutureStub<IssuerFutureStub> {
    private IssuerFutureStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected IssuerFutureStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new IssuerFutureStub(channel, callOptions);
    }

    /**
     * <pre>
     * Acquires a resource. It is granted if it is free, or if the same holder has it; the holder's earlier
     * grant is then superseded and the new token is higher. Otherwise a request without a wait is answered with
     * `held` and changes nothing. A request with a wait joins the resource's queue, first come, first served;
     * the response comes when it is granted or its wait ends.
     * A waiter keeps its position only while a call for it is open at some node. After a lost connection,
     * immediately send the same request id to any node, with a higher attempt and the same wait. The position
     * is kept for 2 s, of which half a second may have passed when a node fails. To leave the queue, call
     * Withdraw.
     * A grant from the queue starts with a lease of at most 2 s, because the waiter may have crashed. Send a
     * Renew at once: the first one claims the grant and extends the lease to the full TTL.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.IssuerOuterClass.AcquireResponse> acquire(
        fencepost.v1.IssuerOuterClass.AcquireRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getAcquireMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Leaves the queue. It never ends a grant; if the request was granted, the response says so, and the caller
     * can release it. It may be repeated. It may also overtake the Acquire: copies of the Acquire up to this
     * attempt are then answered with `left`.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.IssuerOuterClass.WithdrawResponse> withdraw(
        fencepost.v1.IssuerOuterClass.WithdrawRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getWithdrawMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Renews leases: each lasts its full TTL again, from the moment the renewal is applied. The token does not
     * change. One request may renew many grants. Each has its own outcome, and an ended one does not fail the
     * others. A holder should renew every third of the TTL.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.IssuerOuterClass.RenewResponse> renew(
        fencepost.v1.IssuerOuterClass.RenewRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getRenewMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Releases a grant. It may be repeated: the outcome is `released` again.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.IssuerOuterClass.ReleaseResponse> release(
        fencepost.v1.IssuerOuterClass.ReleaseRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getReleaseMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Returns the current grant of a resource. Linearizable: it reflects every grant acknowledged before the
     * call.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.IssuerOuterClass.InspectResponse> inspect(
        fencepost.v1.IssuerOuterClass.InspectRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getInspectMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Lists the live grants of resources with a given prefix, in byte order of their names, in pages. Each page
     * is linearizable, but different pages may show different moments.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.IssuerOuterClass.ListResponse> list(
        fencepost.v1.IssuerOuterClass.ListRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getListMethod(), getCallOptions()), request);
    }
  }

  private static final int METHODID_ACQUIRE = 0;
  private static final int METHODID_WITHDRAW = 1;
  private static final int METHODID_RENEW = 2;
  private static final int METHODID_RELEASE = 3;
  private static final int METHODID_INSPECT = 4;
  private static final int METHODID_LIST = 5;
  private static final int METHODID_WATCH = 6;
  private static final int METHODID_PIPELINE = 7;

  private static final class MethodHandlers<Req, Resp> implements
      io.grpc.stub.ServerCalls.UnaryMethod<Req, Resp>,
      io.grpc.stub.ServerCalls.ServerStreamingMethod<Req, Resp>,
      io.grpc.stub.ServerCalls.ClientStreamingMethod<Req, Resp>,
      io.grpc.stub.ServerCalls.BidiStreamingMethod<Req, Resp> {
    private final AsyncService serviceImpl;
    private final int methodId;

    MethodHandlers(AsyncService serviceImpl, int methodId) {
      this.serviceImpl = serviceImpl;
      this.methodId = methodId;
    }

    @java.lang.Override
    @java.lang.SuppressWarnings("unchecked")
    public void invoke(Req request, io.grpc.stub.StreamObserver<Resp> responseObserver) {
      switch (methodId) {
        case METHODID_ACQUIRE:
          serviceImpl.acquire((fencepost.v1.IssuerOuterClass.AcquireRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.AcquireResponse>) responseObserver);
          break;
        case METHODID_WITHDRAW:
          serviceImpl.withdraw((fencepost.v1.IssuerOuterClass.WithdrawRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.WithdrawResponse>) responseObserver);
          break;
        case METHODID_RENEW:
          serviceImpl.renew((fencepost.v1.IssuerOuterClass.RenewRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.RenewResponse>) responseObserver);
          break;
        case METHODID_RELEASE:
          serviceImpl.release((fencepost.v1.IssuerOuterClass.ReleaseRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.ReleaseResponse>) responseObserver);
          break;
        case METHODID_INSPECT:
          serviceImpl.inspect((fencepost.v1.IssuerOuterClass.InspectRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.InspectResponse>) responseObserver);
          break;
        case METHODID_LIST:
          serviceImpl.list((fencepost.v1.IssuerOuterClass.ListRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.ListResponse>) responseObserver);
          break;
        case METHODID_WATCH:
          serviceImpl.watch((fencepost.v1.IssuerOuterClass.WatchRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.WatchResponse>) responseObserver);
          break;
        default:
          throw new AssertionError();
      }
    }

    @java.lang.Override
    @java.lang.SuppressWarnings("unchecked")
    public io.grpc.stub.StreamObserver<Req> invoke(
        io.grpc.stub.StreamObserver<Resp> responseObserver) {
      switch (methodId) {
        case METHODID_PIPELINE:
          return (io.grpc.stub.StreamObserver<Req>) serviceImpl.pipeline(
              (io.grpc.stub.StreamObserver<fencepost.v1.IssuerOuterClass.PipelineResponse>) responseObserver);
        default:
          throw new AssertionError();
      }
    }
  }

  public static final io.grpc.ServerServiceDefinition bindService(AsyncService service) {
    return io.grpc.ServerServiceDefinition.builder(getServiceDescriptor())
        .addMethod(
          getAcquireMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.AcquireRequest,
              fencepost.v1.IssuerOuterClass.AcquireResponse>(
                service, METHODID_ACQUIRE)))
        .addMethod(
          getWithdrawMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.WithdrawRequest,
              fencepost.v1.IssuerOuterClass.WithdrawResponse>(
                service, METHODID_WITHDRAW)))
        .addMethod(
          getRenewMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.RenewRequest,
              fencepost.v1.IssuerOuterClass.RenewResponse>(
                service, METHODID_RENEW)))
        .addMethod(
          getReleaseMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.ReleaseRequest,
              fencepost.v1.IssuerOuterClass.ReleaseResponse>(
                service, METHODID_RELEASE)))
        .addMethod(
          getInspectMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.InspectRequest,
              fencepost.v1.IssuerOuterClass.InspectResponse>(
                service, METHODID_INSPECT)))
        .addMethod(
          getListMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.ListRequest,
              fencepost.v1.IssuerOuterClass.ListResponse>(
                service, METHODID_LIST)))
        .addMethod(
          getPipelineMethod(),
          io.grpc.stub.ServerCalls.asyncBidiStreamingCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.PipelineRequest,
              fencepost.v1.IssuerOuterClass.PipelineResponse>(
                service, METHODID_PIPELINE)))
        .addMethod(
          getWatchMethod(),
          io.grpc.stub.ServerCalls.asyncServerStreamingCall(
            new MethodHandlers<
              fencepost.v1.IssuerOuterClass.WatchRequest,
              fencepost.v1.IssuerOuterClass.WatchResponse>(
                service, METHODID_WATCH)))
        .build();
  }

  private static abstract class IssuerBaseDescriptorSupplier
      implements io.grpc.protobuf.ProtoFileDescriptorSupplier, io.grpc.protobuf.ProtoServiceDescriptorSupplier {
    IssuerBaseDescriptorSupplier() {}

    @java.lang.Override
    public com.google.protobuf.Descriptors.FileDescriptor getFileDescriptor() {
      return fencepost.v1.IssuerOuterClass.getDescriptor();
    }

    @java.lang.Override
    public com.google.protobuf.Descriptors.ServiceDescriptor getServiceDescriptor() {
      return getFileDescriptor().findServiceByName("Issuer");
    }
  }

  private static final class IssuerFileDescriptorSupplier
      extends IssuerBaseDescriptorSupplier {
    IssuerFileDescriptorSupplier() {}
  }

  private static final class IssuerMethodDescriptorSupplier
      extends IssuerBaseDescriptorSupplier
      implements io.grpc.protobuf.ProtoMethodDescriptorSupplier {
    private final java.lang.String methodName;

    IssuerMethodDescriptorSupplier(java.lang.String methodName) {
      this.methodName = methodName;
    }

    @java.lang.Override
    public com.google.protobuf.Descriptors.MethodDescriptor getMethodDescriptor() {
      return getServiceDescriptor().findMethodByName(methodName);
    }
  }

  private static volatile io.grpc.ServiceDescriptor serviceDescriptor;

  public static io.grpc.ServiceDescriptor getServiceDescriptor() {
    io.grpc.ServiceDescriptor result = serviceDescriptor;
    if (result == null) {
      synchronized (IssuerGrpc.class) {
        result = serviceDescriptor;
        if (result == null) {
          serviceDescriptor = result = io.grpc.ServiceDescriptor.newBuilder(SERVICE_NAME)
              .setSchemaDescriptor(new IssuerFileDescriptorSupplier())
              .addMethod(getAcquireMethod())
              .addMethod(getWithdrawMethod())
              .addMethod(getRenewMethod())
              .addMethod(getReleaseMethod())
              .addMethod(getInspectMethod())
              .addMethod(getListMethod())
              .addMethod(getPipelineMethod())
              .addMethod(getWatchMethod())
              .build();
        }
      }
    }
    return result;
  }
}

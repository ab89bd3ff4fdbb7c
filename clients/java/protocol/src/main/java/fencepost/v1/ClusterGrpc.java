package fencepost.v1;

import static io.grpc.MethodDescriptor.generateFullMethodName;

/**
 */
@io.grpc.stub.annotations.GrpcGenerated
public final class ClusterGrpc {

  private ClusterGrpc() {}

  public static final java.lang.String SERVICE_NAME = "fencepost.v1.Cluster";

  // Static method descriptors that strictly reflect the proto.
  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.StatusRequest,
      fencepost.v1.ClusterOuterClass.StatusResponse> getStatusMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Status",
      requestType = fencepost.v1.ClusterOuterClass.StatusRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.StatusResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.StatusRequest,
      fencepost.v1.ClusterOuterClass.StatusResponse> getStatusMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.StatusRequest, fencepost.v1.ClusterOuterClass.StatusResponse> getStatusMethod;
    if ((getStatusMethod = ClusterGrpc.getStatusMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getStatusMethod = ClusterGrpc.getStatusMethod) == null) {
          ClusterGrpc.getStatusMethod = getStatusMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.StatusRequest, fencepost.v1.ClusterOuterClass.StatusResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Status"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.StatusRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.StatusResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("Status"))
              .build();
        }
      }
    }
    return getStatusMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.WhoAmIRequest,
      fencepost.v1.ClusterOuterClass.WhoAmIResponse> getWhoAmIMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "WhoAmI",
      requestType = fencepost.v1.ClusterOuterClass.WhoAmIRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.WhoAmIResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.WhoAmIRequest,
      fencepost.v1.ClusterOuterClass.WhoAmIResponse> getWhoAmIMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.WhoAmIRequest, fencepost.v1.ClusterOuterClass.WhoAmIResponse> getWhoAmIMethod;
    if ((getWhoAmIMethod = ClusterGrpc.getWhoAmIMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getWhoAmIMethod = ClusterGrpc.getWhoAmIMethod) == null) {
          ClusterGrpc.getWhoAmIMethod = getWhoAmIMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.WhoAmIRequest, fencepost.v1.ClusterOuterClass.WhoAmIResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "WhoAmI"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.WhoAmIRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.WhoAmIResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("WhoAmI"))
              .build();
        }
      }
    }
    return getWhoAmIMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RevokeRequest,
      fencepost.v1.ClusterOuterClass.RevokeResponse> getRevokeMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Revoke",
      requestType = fencepost.v1.ClusterOuterClass.RevokeRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.RevokeResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RevokeRequest,
      fencepost.v1.ClusterOuterClass.RevokeResponse> getRevokeMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RevokeRequest, fencepost.v1.ClusterOuterClass.RevokeResponse> getRevokeMethod;
    if ((getRevokeMethod = ClusterGrpc.getRevokeMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getRevokeMethod = ClusterGrpc.getRevokeMethod) == null) {
          ClusterGrpc.getRevokeMethod = getRevokeMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.RevokeRequest, fencepost.v1.ClusterOuterClass.RevokeResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Revoke"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.RevokeRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.RevokeResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("Revoke"))
              .build();
        }
      }
    }
    return getRevokeMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RaiseFloorRequest,
      fencepost.v1.ClusterOuterClass.RaiseFloorResponse> getRaiseFloorMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "RaiseFloor",
      requestType = fencepost.v1.ClusterOuterClass.RaiseFloorRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.RaiseFloorResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RaiseFloorRequest,
      fencepost.v1.ClusterOuterClass.RaiseFloorResponse> getRaiseFloorMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RaiseFloorRequest, fencepost.v1.ClusterOuterClass.RaiseFloorResponse> getRaiseFloorMethod;
    if ((getRaiseFloorMethod = ClusterGrpc.getRaiseFloorMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getRaiseFloorMethod = ClusterGrpc.getRaiseFloorMethod) == null) {
          ClusterGrpc.getRaiseFloorMethod = getRaiseFloorMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.RaiseFloorRequest, fencepost.v1.ClusterOuterClass.RaiseFloorResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "RaiseFloor"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.RaiseFloorRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.RaiseFloorResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("RaiseFloor"))
              .build();
        }
      }
    }
    return getRaiseFloorMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.AddNodeRequest,
      fencepost.v1.ClusterOuterClass.AddNodeResponse> getAddNodeMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "AddNode",
      requestType = fencepost.v1.ClusterOuterClass.AddNodeRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.AddNodeResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.AddNodeRequest,
      fencepost.v1.ClusterOuterClass.AddNodeResponse> getAddNodeMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.AddNodeRequest, fencepost.v1.ClusterOuterClass.AddNodeResponse> getAddNodeMethod;
    if ((getAddNodeMethod = ClusterGrpc.getAddNodeMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getAddNodeMethod = ClusterGrpc.getAddNodeMethod) == null) {
          ClusterGrpc.getAddNodeMethod = getAddNodeMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.AddNodeRequest, fencepost.v1.ClusterOuterClass.AddNodeResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "AddNode"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.AddNodeRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.AddNodeResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("AddNode"))
              .build();
        }
      }
    }
    return getAddNodeMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.PromoteRequest,
      fencepost.v1.ClusterOuterClass.PromoteResponse> getPromoteMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "Promote",
      requestType = fencepost.v1.ClusterOuterClass.PromoteRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.PromoteResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.PromoteRequest,
      fencepost.v1.ClusterOuterClass.PromoteResponse> getPromoteMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.PromoteRequest, fencepost.v1.ClusterOuterClass.PromoteResponse> getPromoteMethod;
    if ((getPromoteMethod = ClusterGrpc.getPromoteMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getPromoteMethod = ClusterGrpc.getPromoteMethod) == null) {
          ClusterGrpc.getPromoteMethod = getPromoteMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.PromoteRequest, fencepost.v1.ClusterOuterClass.PromoteResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "Promote"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.PromoteRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.PromoteResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("Promote"))
              .build();
        }
      }
    }
    return getPromoteMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RemoveNodeRequest,
      fencepost.v1.ClusterOuterClass.RemoveNodeResponse> getRemoveNodeMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "RemoveNode",
      requestType = fencepost.v1.ClusterOuterClass.RemoveNodeRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.RemoveNodeResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RemoveNodeRequest,
      fencepost.v1.ClusterOuterClass.RemoveNodeResponse> getRemoveNodeMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.RemoveNodeRequest, fencepost.v1.ClusterOuterClass.RemoveNodeResponse> getRemoveNodeMethod;
    if ((getRemoveNodeMethod = ClusterGrpc.getRemoveNodeMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getRemoveNodeMethod = ClusterGrpc.getRemoveNodeMethod) == null) {
          ClusterGrpc.getRemoveNodeMethod = getRemoveNodeMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.RemoveNodeRequest, fencepost.v1.ClusterOuterClass.RemoveNodeResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "RemoveNode"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.RemoveNodeRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.RemoveNodeResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("RemoveNode"))
              .build();
        }
      }
    }
    return getRemoveNodeMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.TransferLeaderRequest,
      fencepost.v1.ClusterOuterClass.TransferLeaderResponse> getTransferLeaderMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "TransferLeader",
      requestType = fencepost.v1.ClusterOuterClass.TransferLeaderRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.TransferLeaderResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.TransferLeaderRequest,
      fencepost.v1.ClusterOuterClass.TransferLeaderResponse> getTransferLeaderMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.TransferLeaderRequest, fencepost.v1.ClusterOuterClass.TransferLeaderResponse> getTransferLeaderMethod;
    if ((getTransferLeaderMethod = ClusterGrpc.getTransferLeaderMethod) == null) {
      synchronized (ClusterGrpc.class) {
        if ((getTransferLeaderMethod = ClusterGrpc.getTransferLeaderMethod) == null) {
          ClusterGrpc.getTransferLeaderMethod = getTransferLeaderMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.TransferLeaderRequest, fencepost.v1.ClusterOuterClass.TransferLeaderResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "TransferLeader"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.TransferLeaderRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.TransferLeaderResponse.getDefaultInstance()))
              .setSchemaDescriptor(new ClusterMethodDescriptorSupplier("TransferLeader"))
              .build();
        }
      }
    }
    return getTransferLeaderMethod;
  }

  /**
   * Creates a new async stub that supports all call types for the service
   */
  public static ClusterStub newStub(io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<ClusterStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<ClusterStub>() {
        @java.lang.Override
        public ClusterStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new ClusterStub(channel, callOptions);
        }
      };
    return ClusterStub.newStub(factory, channel);
  }

  /**
   * Creates a new blocking-style stub that supports all types of calls on the service
   */
  public static ClusterBlockingV2Stub newBlockingV2Stub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<ClusterBlockingV2Stub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<ClusterBlockingV2Stub>() {
        @java.lang.Override
        public ClusterBlockingV2Stub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new ClusterBlockingV2Stub(channel, callOptions);
        }
      };
    return ClusterBlockingV2Stub.newStub(factory, channel);
  }

  /**
   * Creates a new blocking-style stub that supports unary and streaming output calls on the service
   */
  public static ClusterBlockingStub newBlockingStub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<ClusterBlockingStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<ClusterBlockingStub>() {
        @java.lang.Override
        public ClusterBlockingStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new ClusterBlockingStub(channel, callOptions);
        }
      };
    return ClusterBlockingStub.newStub(factory, channel);
  }

  /**
   * Creates a new ListenableFuture-style stub that supports unary calls on the service
   */
  public static ClusterFutureStub newFutureStub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<ClusterFutureStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<ClusterFutureStub>() {
        @java.lang.Override
        public ClusterFutureStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new ClusterFutureStub(channel, callOptions);
        }
      };
    return ClusterFutureStub.newStub(factory, channel);
  }

  /**
   */
  public interface AsyncService {

    /**
     * <pre>
     * Returns the view of the answering node. It is never forwarded, and it works without a leader.
     * </pre>
     */
    default void status(fencepost.v1.ClusterOuterClass.StatusRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.StatusResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getStatusMethod(), responseObserver);
    }

    /**
     * <pre>
     * Returns the name and the permissions of the caller.
     * </pre>
     */
    default void whoAmI(fencepost.v1.ClusterOuterClass.WhoAmIRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.WhoAmIResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getWhoAmIMethod(), responseObserver);
    }

    /**
     * <pre>
     * Ends a grant. The request names the token, so a repeated or late call never affects a newer grant.
     * </pre>
     */
    default void revoke(fencepost.v1.ClusterOuterClass.RevokeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RevokeResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getRevokeMethod(), responseObserver);
    }

    /**
     * <pre>
     * Makes all future tokens greater than a number, for instance than the tokens of a system that you migrate
     * from. It never lowers anything.
     * </pre>
     */
    default void raiseFloor(fencepost.v1.ClusterOuterClass.RaiseFloorRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RaiseFloorResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getRaiseFloorMethod(), responseObserver);
    }

    /**
     * <pre>
     * Adds a running, blank node (started with `--join`) as a learner: it receives the log but has no vote.
     * Node ids are never reused. Watch its progress with Status, then promote it.
     * </pre>
     */
    default void addNode(fencepost.v1.ClusterOuterClass.AddNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.AddNodeResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getAddNodeMethod(), responseObserver);
    }

    /**
     * <pre>
     * Gives a vote to a learner that has caught up.
     * </pre>
     */
    default void promote(fencepost.v1.ClusterOuterClass.PromoteRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.PromoteResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getPromoteMethod(), responseObserver);
    }

    /**
     * <pre>
     * Removes a node: voter or learner, alive or dead. Refused if the remaining nodes would have no quorum.
     * </pre>
     */
    default void removeNode(fencepost.v1.ClusterOuterClass.RemoveNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RemoveNodeResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getRemoveNodeMethod(), responseObserver);
    }

    /**
     * <pre>
     * Transfers leadership to another voter.
     * </pre>
     */
    default void transferLeader(fencepost.v1.ClusterOuterClass.TransferLeaderRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.TransferLeaderResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getTransferLeaderMethod(), responseObserver);
    }
  }

  /**
   * Base class for the server implementation of the service Cluster.
   */
  public static abstract class ClusterImplBase
      implements io.grpc.BindableService, AsyncService {

    @java.lang.Override public final io.grpc.ServerServiceDefinition bindService() {
      return ClusterGrpc.bindService(this);
    }
  }

  /**
   * A stub to allow clients to do asynchronous rpc calls to service Cluster.
   */
  public static final class ClusterStub
      extends io.grpc.stub.AbstractAsyncStub<ClusterStub> {
    private ClusterStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected ClusterStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new ClusterStub(channel, callOptions);
    }

    /**
     * <pre>
     * Returns the view of the answering node. It is never forwarded, and it works without a leader.
     * </pre>
     */
    public void status(fencepost.v1.ClusterOuterClass.StatusRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.StatusResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getStatusMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Returns the name and the permissions of the caller.
     * </pre>
     */
    public void whoAmI(fencepost.v1.ClusterOuterClass.WhoAmIRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.WhoAmIResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getWhoAmIMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Ends a grant. The request names the token, so a repeated or late call never affects a newer grant.
     * </pre>
     */
    public void revoke(fencepost.v1.ClusterOuterClass.RevokeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RevokeResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getRevokeMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Makes all future tokens greater than a number, for instance than the tokens of a system that you migrate
     * from. It never lowers anything.
     * </pre>
     */
    public void raiseFloor(fencepost.v1.ClusterOuterClass.RaiseFloorRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RaiseFloorResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getRaiseFloorMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Adds a running, blank node (started with `--join`) as a learner: it receives the log but has no vote.
     * Node ids are never reused. Watch its progress with Status, then promote it.
     * </pre>
     */
    public void addNode(fencepost.v1.ClusterOuterClass.AddNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.AddNodeResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getAddNodeMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Gives a vote to a learner that has caught up.
     * </pre>
     */
    public void promote(fencepost.v1.ClusterOuterClass.PromoteRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.PromoteResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getPromoteMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Removes a node: voter or learner, alive or dead. Refused if the remaining nodes would have no quorum.
     * </pre>
     */
    public void removeNode(fencepost.v1.ClusterOuterClass.RemoveNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RemoveNodeResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getRemoveNodeMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Transfers leadership to another voter.
     * </pre>
     */
    public void transferLeader(fencepost.v1.ClusterOuterClass.TransferLeaderRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.TransferLeaderResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getTransferLeaderMethod(), getCallOptions()), request, responseObserver);
    }
  }

  /**
   * A stub to allow clients to do synchronous rpc calls to service Cluster.
   */
  public static final class ClusterBlockingV2Stub
      extends io.grpc.stub.AbstractBlockingStub<ClusterBlockingV2Stub> {
    private ClusterBlockingV2Stub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected ClusterBlockingV2Stub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new ClusterBlockingV2Stub(channel, callOptions);
    }

    /**
     * <pre>
     * Returns the view of the answering node. It is never forwarded, and it works without a leader.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.StatusResponse status(fencepost.v1.ClusterOuterClass.StatusRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getStatusMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Returns the name and the permissions of the caller.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.WhoAmIResponse whoAmI(fencepost.v1.ClusterOuterClass.WhoAmIRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getWhoAmIMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Ends a grant. The request names the token, so a repeated or late call never affects a newer grant.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.RevokeResponse revoke(fencepost.v1.ClusterOuterClass.RevokeRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getRevokeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Makes all future tokens greater than a number, for instance than the tokens of a system that you migrate
     * from. It never lowers anything.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.RaiseFloorResponse raiseFloor(fencepost.v1.ClusterOuterClass.RaiseFloorRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getRaiseFloorMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Adds a running, blank node (started with `--join`) as a learner: it receives the log but has no vote.
     * Node ids are never reused. Watch its progress with Status, then promote it.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.AddNodeResponse addNode(fencepost.v1.ClusterOuterClass.AddNodeRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getAddNodeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Gives a vote to a learner that has caught up.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.PromoteResponse promote(fencepost.v1.ClusterOuterClass.PromoteRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getPromoteMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Removes a node: voter or learner, alive or dead. Refused if the remaining nodes would have no quorum.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.RemoveNodeResponse removeNode(fencepost.v1.ClusterOuterClass.RemoveNodeRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getRemoveNodeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Transfers leadership to another voter.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.TransferLeaderResponse transferLeader(fencepost.v1.ClusterOuterClass.TransferLeaderRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getTransferLeaderMethod(), getCallOptions(), request);
    }
  }

  /**
   * A stub to allow clients to do limited synchronous rpc calls to service Cluster.
   */
  public static final class ClusterBlockingStub
      extends io.grpc.stub.AbstractBlockingStub<ClusterBlockingStub> {
    private ClusterBlockingStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected ClusterBlockingStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new ClusterBlockingStub(channel, callOptions);
    }

    /**
     * <pre>
     * Returns the view of the answering node. It is never forwarded, and it works without a leader.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.StatusResponse status(fencepost.v1.ClusterOuterClass.StatusRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getStatusMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Returns the name and the permissions of the caller.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.WhoAmIResponse whoAmI(fencepost.v1.ClusterOuterClass.WhoAmIRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getWhoAmIMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Ends a grant. The request names the token, so a repeated or late call never affects a newer grant.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.RevokeResponse revoke(fencepost.v1.ClusterOuterClass.RevokeRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getRevokeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Makes all future tokens greater than a number, for instance than the tokens of a system that you migrate
     * from. It never lowers anything.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.RaiseFloorResponse raiseFloor(fencepost.v1.ClusterOuterClass.RaiseFloorRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getRaiseFloorMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Adds a running, blank node (started with `--join`) as a learner: it receives the log but has no vote.
     * Node ids are never reused. Watch its progress with Status, then promote it.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.AddNodeResponse addNode(fencepost.v1.ClusterOuterClass.AddNodeRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getAddNodeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Gives a vote to a learner that has caught up.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.PromoteResponse promote(fencepost.v1.ClusterOuterClass.PromoteRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getPromoteMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Removes a node: voter or learner, alive or dead. Refused if the remaining nodes would have no quorum.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.RemoveNodeResponse removeNode(fencepost.v1.ClusterOuterClass.RemoveNodeRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getRemoveNodeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Transfers leadership to another voter.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.TransferLeaderResponse transferLeader(fencepost.v1.ClusterOuterClass.TransferLeaderRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getTransferLeaderMethod(), getCallOptions(), request);
    }
  }

  /**
   * A stub to allow clients to do ListenableFuture-style rpc calls to service Cluster.
   */
  public static final class ClusterFutureStub
      extends io.grpc.stub.AbstractFutureStub<ClusterFutureStub> {
    private ClusterFutureStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected ClusterFutureStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new ClusterFutureStub(channel, callOptions);
    }

    /**
     * <pre>
     * Returns the view of the answering node. It is never forwarded, and it works without a leader.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.StatusResponse> status(
        fencepost.v1.ClusterOuterClass.StatusRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getStatusMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Returns the name and the permissions of the caller.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.WhoAmIResponse> whoAmI(
        fencepost.v1.ClusterOuterClass.WhoAmIRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getWhoAmIMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Ends a grant. The request names the token, so a repeated or late call never affects a newer grant.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.RevokeResponse> revoke(
        fencepost.v1.ClusterOuterClass.RevokeRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getRevokeMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Makes all future tokens greater than a number, for instance than the tokens of a system that you migrate
     * from. It never lowers anything.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.RaiseFloorResponse> raiseFloor(
        fencepost.v1.ClusterOuterClass.RaiseFloorRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getRaiseFloorMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Adds a running, blank node (started with `--join`) as a learner: it receives the log but has no vote.
     * Node ids are never reused. Watch its progress with Status, then promote it.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.AddNodeResponse> addNode(
        fencepost.v1.ClusterOuterClass.AddNodeRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getAddNodeMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Gives a vote to a learner that has caught up.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.PromoteResponse> promote(
        fencepost.v1.ClusterOuterClass.PromoteRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getPromoteMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Removes a node: voter or learner, alive or dead. Refused if the remaining nodes would have no quorum.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.RemoveNodeResponse> removeNode(
        fencepost.v1.ClusterOuterClass.RemoveNodeRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getRemoveNodeMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Transfers leadership to another voter.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.TransferLeaderResponse> transferLeader(
        fencepost.v1.ClusterOuterClass.TransferLeaderRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getTransferLeaderMethod(), getCallOptions()), request);
    }
  }

  private static final int METHODID_STATUS = 0;
  private static final int METHODID_WHO_AM_I = 1;
  private static final int METHODID_REVOKE = 2;
  private static final int METHODID_RAISE_FLOOR = 3;
  private static final int METHODID_ADD_NODE = 4;
  private static final int METHODID_PROMOTE = 5;
  private static final int METHODID_REMOVE_NODE = 6;
  private static final int METHODID_TRANSFER_LEADER = 7;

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
        case METHODID_STATUS:
          serviceImpl.status((fencepost.v1.ClusterOuterClass.StatusRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.StatusResponse>) responseObserver);
          break;
        case METHODID_WHO_AM_I:
          serviceImpl.whoAmI((fencepost.v1.ClusterOuterClass.WhoAmIRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.WhoAmIResponse>) responseObserver);
          break;
        case METHODID_REVOKE:
          serviceImpl.revoke((fencepost.v1.ClusterOuterClass.RevokeRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RevokeResponse>) responseObserver);
          break;
        case METHODID_RAISE_FLOOR:
          serviceImpl.raiseFloor((fencepost.v1.ClusterOuterClass.RaiseFloorRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RaiseFloorResponse>) responseObserver);
          break;
        case METHODID_ADD_NODE:
          serviceImpl.addNode((fencepost.v1.ClusterOuterClass.AddNodeRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.AddNodeResponse>) responseObserver);
          break;
        case METHODID_PROMOTE:
          serviceImpl.promote((fencepost.v1.ClusterOuterClass.PromoteRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.PromoteResponse>) responseObserver);
          break;
        case METHODID_REMOVE_NODE:
          serviceImpl.removeNode((fencepost.v1.ClusterOuterClass.RemoveNodeRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.RemoveNodeResponse>) responseObserver);
          break;
        case METHODID_TRANSFER_LEADER:
          serviceImpl.transferLeader((fencepost.v1.ClusterOuterClass.TransferLeaderRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.TransferLeaderResponse>) responseObserver);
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
        default:
          throw new AssertionError();
      }
    }
  }

  public static final io.grpc.ServerServiceDefinition bindService(AsyncService service) {
    return io.grpc.ServerServiceDefinition.builder(getServiceDescriptor())
        .addMethod(
          getStatusMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.StatusRequest,
              fencepost.v1.ClusterOuterClass.StatusResponse>(
                service, METHODID_STATUS)))
        .addMethod(
          getWhoAmIMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.WhoAmIRequest,
              fencepost.v1.ClusterOuterClass.WhoAmIResponse>(
                service, METHODID_WHO_AM_I)))
        .addMethod(
          getRevokeMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.RevokeRequest,
              fencepost.v1.ClusterOuterClass.RevokeResponse>(
                service, METHODID_REVOKE)))
        .addMethod(
          getRaiseFloorMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.RaiseFloorRequest,
              fencepost.v1.ClusterOuterClass.RaiseFloorResponse>(
                service, METHODID_RAISE_FLOOR)))
        .addMethod(
          getAddNodeMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.AddNodeRequest,
              fencepost.v1.ClusterOuterClass.AddNodeResponse>(
                service, METHODID_ADD_NODE)))
        .addMethod(
          getPromoteMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.PromoteRequest,
              fencepost.v1.ClusterOuterClass.PromoteResponse>(
                service, METHODID_PROMOTE)))
        .addMethod(
          getRemoveNodeMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.RemoveNodeRequest,
              fencepost.v1.ClusterOuterClass.RemoveNodeResponse>(
                service, METHODID_REMOVE_NODE)))
        .addMethod(
          getTransferLeaderMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.TransferLeaderRequest,
              fencepost.v1.ClusterOuterClass.TransferLeaderResponse>(
                service, METHODID_TRANSFER_LEADER)))
        .build();
  }

  private static abstract class ClusterBaseDescriptorSupplier
      implements io.grpc.protobuf.ProtoFileDescriptorSupplier, io.grpc.protobuf.ProtoServiceDescriptorSupplier {
    ClusterBaseDescriptorSupplier() {}

    @java.lang.Override
    public com.google.protobuf.Descriptors.FileDescriptor getFileDescriptor() {
      return fencepost.v1.ClusterOuterClass.getDescriptor();
    }

    @java.lang.Override
    public com.google.protobuf.Descriptors.ServiceDescriptor getServiceDescriptor() {
      return getFileDescriptor().findServiceByName("Cluster");
    }
  }

  private static final class ClusterFileDescriptorSupplier
      extends ClusterBaseDescriptorSupplier {
    ClusterFileDescriptorSupplier() {}
  }

  private static final class ClusterMethodDescriptorSupplier
      extends ClusterBaseDescriptorSupplier
      implements io.grpc.protobuf.ProtoMethodDescriptorSupplier {
    private final java.lang.String methodName;

    ClusterMethodDescriptorSupplier(java.lang.String methodName) {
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
      synchronized (ClusterGrpc.class) {
        result = serviceDescriptor;
        if (result == null) {
          serviceDescriptor = result = io.grpc.ServiceDescriptor.newBuilder(SERVICE_NAME)
              .setSchemaDescriptor(new ClusterFileDescriptorSupplier())
              .addMethod(getStatusMethod())
              .addMethod(getWhoAmIMethod())
              .addMethod(getRevokeMethod())
              .addMethod(getRaiseFloorMethod())
              .addMethod(getAddNodeMethod())
              .addMethod(getPromoteMethod())
              .addMethod(getRemoveNodeMethod())
              .addMethod(getTransferLeaderMethod())
              .build();
        }
      }
    }
    return result;
  }
}

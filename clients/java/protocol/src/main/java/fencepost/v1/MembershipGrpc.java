package fencepost.v1;

import static io.grpc.MethodDescriptor.generateFullMethodName;

/**
 * <pre>
 * Repairs of members. Nodes before 0.1.1 answer with UNIMPLEMENTED.
 * </pre>
 */
@io.grpc.stub.annotations.GrpcGenerated
public final class MembershipGrpc {

  private MembershipGrpc() {}

  public static final java.lang.String SERVICE_NAME = "fencepost.v1.Membership";

  // Static method descriptors that strictly reflect the proto.
  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.UpdateNodeRequest,
      fencepost.v1.ClusterOuterClass.UpdateNodeResponse> getUpdateNodeMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "UpdateNode",
      requestType = fencepost.v1.ClusterOuterClass.UpdateNodeRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.UpdateNodeResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.UpdateNodeRequest,
      fencepost.v1.ClusterOuterClass.UpdateNodeResponse> getUpdateNodeMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.UpdateNodeRequest, fencepost.v1.ClusterOuterClass.UpdateNodeResponse> getUpdateNodeMethod;
    if ((getUpdateNodeMethod = MembershipGrpc.getUpdateNodeMethod) == null) {
      synchronized (MembershipGrpc.class) {
        if ((getUpdateNodeMethod = MembershipGrpc.getUpdateNodeMethod) == null) {
          MembershipGrpc.getUpdateNodeMethod = getUpdateNodeMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.UpdateNodeRequest, fencepost.v1.ClusterOuterClass.UpdateNodeResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "UpdateNode"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.UpdateNodeRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.UpdateNodeResponse.getDefaultInstance()))
              .setSchemaDescriptor(new MembershipMethodDescriptorSupplier("UpdateNode"))
              .build();
        }
      }
    }
    return getUpdateNodeMethod;
  }

  private static volatile io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.ReplaceNodeRequest,
      fencepost.v1.ClusterOuterClass.ReplaceNodeResponse> getReplaceNodeMethod;

  @io.grpc.stub.annotations.RpcMethod(
      fullMethodName = SERVICE_NAME + '/' + "ReplaceNode",
      requestType = fencepost.v1.ClusterOuterClass.ReplaceNodeRequest.class,
      responseType = fencepost.v1.ClusterOuterClass.ReplaceNodeResponse.class,
      methodType = io.grpc.MethodDescriptor.MethodType.UNARY)
  public static io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.ReplaceNodeRequest,
      fencepost.v1.ClusterOuterClass.ReplaceNodeResponse> getReplaceNodeMethod() {
    io.grpc.MethodDescriptor<fencepost.v1.ClusterOuterClass.ReplaceNodeRequest, fencepost.v1.ClusterOuterClass.ReplaceNodeResponse> getReplaceNodeMethod;
    if ((getReplaceNodeMethod = MembershipGrpc.getReplaceNodeMethod) == null) {
      synchronized (MembershipGrpc.class) {
        if ((getReplaceNodeMethod = MembershipGrpc.getReplaceNodeMethod) == null) {
          MembershipGrpc.getReplaceNodeMethod = getReplaceNodeMethod =
              io.grpc.MethodDescriptor.<fencepost.v1.ClusterOuterClass.ReplaceNodeRequest, fencepost.v1.ClusterOuterClass.ReplaceNodeResponse>newBuilder()
              .setType(io.grpc.MethodDescriptor.MethodType.UNARY)
              .setFullMethodName(generateFullMethodName(SERVICE_NAME, "ReplaceNode"))
              .setSampledToLocalTracing(true)
              .setRequestMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.ReplaceNodeRequest.getDefaultInstance()))
              .setResponseMarshaller(io.grpc.protobuf.ProtoUtils.marshaller(
                  fencepost.v1.ClusterOuterClass.ReplaceNodeResponse.getDefaultInstance()))
              .setSchemaDescriptor(new MembershipMethodDescriptorSupplier("ReplaceNode"))
              .build();
        }
      }
    }
    return getReplaceNodeMethod;
  }

  /**
   * Creates a new async stub that supports all call types for the service
   */
  public static MembershipStub newStub(io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<MembershipStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<MembershipStub>() {
        @java.lang.Override
        public MembershipStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new MembershipStub(channel, callOptions);
        }
      };
    return MembershipStub.newStub(factory, channel);
  }

  /**
   * Creates a new blocking-style stub that supports all types of calls on the service
   */
  public static MembershipBlockingV2Stub newBlockingV2Stub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<MembershipBlockingV2Stub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<MembershipBlockingV2Stub>() {
        @java.lang.Override
        public MembershipBlockingV2Stub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new MembershipBlockingV2Stub(channel, callOptions);
        }
      };
    return MembershipBlockingV2Stub.newStub(factory, channel);
  }

  /**
   * Creates a new blocking-style stub that supports unary and streaming output calls on the service
   */
  public static MembershipBlockingStub newBlockingStub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<MembershipBlockingStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<MembershipBlockingStub>() {
        @java.lang.Override
        public MembershipBlockingStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new MembershipBlockingStub(channel, callOptions);
        }
      };
    return MembershipBlockingStub.newStub(factory, channel);
  }

  /**
   * Creates a new ListenableFuture-style stub that supports unary calls on the service
   */
  public static MembershipFutureStub newFutureStub(
      io.grpc.Channel channel) {
    io.grpc.stub.AbstractStub.StubFactory<MembershipFutureStub> factory =
      new io.grpc.stub.AbstractStub.StubFactory<MembershipFutureStub>() {
        @java.lang.Override
        public MembershipFutureStub newStub(io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
          return new MembershipFutureStub(channel, callOptions);
        }
      };
    return MembershipFutureStub.newStub(factory, channel);
  }

  /**
   * <pre>
   * Repairs of members. Nodes before 0.1.1 answer with UNIMPLEMENTED.
   * </pre>
   */
  public interface AsyncService {

    /**
     * <pre>
     * Changes the peer address of a member. Refused unless the member no longer answers at its old address, its data
     * directory answers at the new one, and all other voters answer.
     * </pre>
     */
    default void updateNode(fencepost.v1.ClusterOuterClass.UpdateNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.UpdateNodeResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getUpdateNodeMethod(), responseObserver);
    }

    /**
     * <pre>
     * Starts to replace a member by the blank node that runs at its peer address. Repeat the call until the response
     * has `new_node_id`. The cluster then removes the member and promotes the new node by itself.
     * </pre>
     */
    default void replaceNode(fencepost.v1.ClusterOuterClass.ReplaceNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.ReplaceNodeResponse> responseObserver) {
      io.grpc.stub.ServerCalls.asyncUnimplementedUnaryCall(getReplaceNodeMethod(), responseObserver);
    }
  }

  /**
   * Base class for the server implementation of the service Membership.
   * <pre>
   * Repairs of members. Nodes before 0.1.1 answer with UNIMPLEMENTED.
   * </pre>
   */
  public static abstract class MembershipImplBase
      implements io.grpc.BindableService, AsyncService {

    @java.lang.Override public final io.grpc.ServerServiceDefinition bindService() {
      return MembershipGrpc.bindService(this);
    }
  }

  /**
   * A stub to allow clients to do asynchronous rpc calls to service Membership.
   * <pre>
   * Repairs of members. Nodes before 0.1.1 answer with UNIMPLEMENTED.
   * </pre>
   */
  public static final class MembershipStub
      extends io.grpc.stub.AbstractAsyncStub<MembershipStub> {
    private MembershipStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected MembershipStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new MembershipStub(channel, callOptions);
    }

    /**
     * <pre>
     * Changes the peer address of a member. Refused unless the member no longer answers at its old address, its data
     * directory answers at the new one, and all other voters answer.
     * </pre>
     */
    public void updateNode(fencepost.v1.ClusterOuterClass.UpdateNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.UpdateNodeResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getUpdateNodeMethod(), getCallOptions()), request, responseObserver);
    }

    /**
     * <pre>
     * Starts to replace a member by the blank node that runs at its peer address. Repeat the call until the response
     * has `new_node_id`. The cluster then removes the member and promotes the new node by itself.
     * </pre>
     */
    public void replaceNode(fencepost.v1.ClusterOuterClass.ReplaceNodeRequest request,
        io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.ReplaceNodeResponse> responseObserver) {
      io.grpc.stub.ClientCalls.asyncUnaryCall(
          getChannel().newCall(getReplaceNodeMethod(), getCallOptions()), request, responseObserver);
    }
  }

  /**
   * A stub to allow clients to do synchronous rpc calls to service Membership.
   * <pre>
   * Repairs of members. Nodes before 0.1.1 answer with UNIMPLEMENTED.
   * </pre>
   */
  public static final class MembershipBlockingV2Stub
      extends io.grpc.stub.AbstractBlockingStub<MembershipBlockingV2Stub> {
    private MembershipBlockingV2Stub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected MembershipBlockingV2Stub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new MembershipBlockingV2Stub(channel, callOptions);
    }

    /**
     * <pre>
     * Changes the peer address of a member. Refused unless the member no longer answers at its old address, its data
     * directory answers at the new one, and all other voters answer.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.UpdateNodeResponse updateNode(fencepost.v1.ClusterOuterClass.UpdateNodeRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getUpdateNodeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Starts to replace a member by the blank node that runs at its peer address. Repeat the call until the response
     * has `new_node_id`. The cluster then removes the member and promotes the new node by itself.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.ReplaceNodeResponse replaceNode(fencepost.v1.ClusterOuterClass.ReplaceNodeRequest request) throws io.grpc.StatusException {
      return io.grpc.stub.ClientCalls.blockingV2UnaryCall(
          getChannel(), getReplaceNodeMethod(), getCallOptions(), request);
    }
  }

  /**
   * A stub to allow clients to do limited synchronous rpc calls to service Membership.
   * <pre>
   * Repairs of members. Nodes before 0.1.1 answer with UNIMPLEMENTED.
   * </pre>
   */
  public static final class MembershipBlockingStub
      extends io.grpc.stub.AbstractBlockingStub<MembershipBlockingStub> {
    private MembershipBlockingStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected MembershipBlockingStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new MembershipBlockingStub(channel, callOptions);
    }

    /**
     * <pre>
     * Changes the peer address of a member. Refused unless the member no longer answers at its old address, its data
     * directory answers at the new one, and all other voters answer.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.UpdateNodeResponse updateNode(fencepost.v1.ClusterOuterClass.UpdateNodeRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getUpdateNodeMethod(), getCallOptions(), request);
    }

    /**
     * <pre>
     * Starts to replace a member by the blank node that runs at its peer address. Repeat the call until the response
     * has `new_node_id`. The cluster then removes the member and promotes the new node by itself.
     * </pre>
     */
    public fencepost.v1.ClusterOuterClass.ReplaceNodeResponse replaceNode(fencepost.v1.ClusterOuterClass.ReplaceNodeRequest request) {
      return io.grpc.stub.ClientCalls.blockingUnaryCall(
          getChannel(), getReplaceNodeMethod(), getCallOptions(), request);
    }
  }

  /**
   * A stub to allow clients to do ListenableFuture-style rpc calls to service Membership.
   * <pre>
   * Repairs of members. Nodes before 0.1.1 answer with UNIMPLEMENTED.
   * </pre>
   */
  public static final class MembershipFutureStub
      extends io.grpc.stub.AbstractFutureStub<MembershipFutureStub> {
    private MembershipFutureStub(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      super(channel, callOptions);
    }

    @java.lang.Override
    protected MembershipFutureStub build(
        io.grpc.Channel channel, io.grpc.CallOptions callOptions) {
      return new MembershipFutureStub(channel, callOptions);
    }

    /**
     * <pre>
     * Changes the peer address of a member. Refused unless the member no longer answers at its old address, its data
     * directory answers at the new one, and all other voters answer.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.UpdateNodeResponse> updateNode(
        fencepost.v1.ClusterOuterClass.UpdateNodeRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getUpdateNodeMethod(), getCallOptions()), request);
    }

    /**
     * <pre>
     * Starts to replace a member by the blank node that runs at its peer address. Repeat the call until the response
     * has `new_node_id`. The cluster then removes the member and promotes the new node by itself.
     * </pre>
     */
    public com.google.common.util.concurrent.ListenableFuture<fencepost.v1.ClusterOuterClass.ReplaceNodeResponse> replaceNode(
        fencepost.v1.ClusterOuterClass.ReplaceNodeRequest request) {
      return io.grpc.stub.ClientCalls.futureUnaryCall(
          getChannel().newCall(getReplaceNodeMethod(), getCallOptions()), request);
    }
  }

  private static final int METHODID_UPDATE_NODE = 0;
  private static final int METHODID_REPLACE_NODE = 1;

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
        case METHODID_UPDATE_NODE:
          serviceImpl.updateNode((fencepost.v1.ClusterOuterClass.UpdateNodeRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.UpdateNodeResponse>) responseObserver);
          break;
        case METHODID_REPLACE_NODE:
          serviceImpl.replaceNode((fencepost.v1.ClusterOuterClass.ReplaceNodeRequest) request,
              (io.grpc.stub.StreamObserver<fencepost.v1.ClusterOuterClass.ReplaceNodeResponse>) responseObserver);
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
          getUpdateNodeMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.UpdateNodeRequest,
              fencepost.v1.ClusterOuterClass.UpdateNodeResponse>(
                service, METHODID_UPDATE_NODE)))
        .addMethod(
          getReplaceNodeMethod(),
          io.grpc.stub.ServerCalls.asyncUnaryCall(
            new MethodHandlers<
              fencepost.v1.ClusterOuterClass.ReplaceNodeRequest,
              fencepost.v1.ClusterOuterClass.ReplaceNodeResponse>(
                service, METHODID_REPLACE_NODE)))
        .build();
  }

  private static abstract class MembershipBaseDescriptorSupplier
      implements io.grpc.protobuf.ProtoFileDescriptorSupplier, io.grpc.protobuf.ProtoServiceDescriptorSupplier {
    MembershipBaseDescriptorSupplier() {}

    @java.lang.Override
    public com.google.protobuf.Descriptors.FileDescriptor getFileDescriptor() {
      return fencepost.v1.ClusterOuterClass.getDescriptor();
    }

    @java.lang.Override
    public com.google.protobuf.Descriptors.ServiceDescriptor getServiceDescriptor() {
      return getFileDescriptor().findServiceByName("Membership");
    }
  }

  private static final class MembershipFileDescriptorSupplier
      extends MembershipBaseDescriptorSupplier {
    MembershipFileDescriptorSupplier() {}
  }

  private static final class MembershipMethodDescriptorSupplier
      extends MembershipBaseDescriptorSupplier
      implements io.grpc.protobuf.ProtoMethodDescriptorSupplier {
    private final java.lang.String methodName;

    MembershipMethodDescriptorSupplier(java.lang.String methodName) {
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
      synchronized (MembershipGrpc.class) {
        result = serviceDescriptor;
        if (result == null) {
          serviceDescriptor = result = io.grpc.ServiceDescriptor.newBuilder(SERVICE_NAME)
              .setSchemaDescriptor(new MembershipFileDescriptorSupplier())
              .addMethod(getUpdateNodeMethod())
              .addMethod(getReplaceNodeMethod())
              .build();
        }
      }
    }
    return result;
  }
}

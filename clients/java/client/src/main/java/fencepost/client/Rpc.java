package fencepost.client;

import com.google.protobuf.Any;
import com.google.protobuf.Message;
import com.google.rpc.ErrorInfo;
import fencepost.v1.ClusterGrpc;
import fencepost.v1.ClusterOuterClass.StatusRequest;
import fencepost.v1.ClusterOuterClass.StatusResponse;
import fencepost.v1.GuardGrpc;
import fencepost.v1.GuardOuterClass.AdmitRequest;
import fencepost.v1.GuardOuterClass.AdmitResponse;
import fencepost.v1.IssuerGrpc;
import fencepost.v1.IssuerOuterClass.AcquireRequest;
import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.Granted;
import fencepost.v1.IssuerOuterClass.InspectRequest;
import fencepost.v1.IssuerOuterClass.InspectResponse;
import fencepost.v1.IssuerOuterClass.ListRequest;
import fencepost.v1.IssuerOuterClass.ListResponse;
import fencepost.v1.IssuerOuterClass.PipelineFailure;
import fencepost.v1.IssuerOuterClass.PipelineRequest;
import fencepost.v1.IssuerOuterClass.PipelineResponse;
import fencepost.v1.IssuerOuterClass.ReleaseRequest;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import fencepost.v1.IssuerOuterClass.RenewItem;
import fencepost.v1.IssuerOuterClass.RenewOutcome;
import fencepost.v1.IssuerOuterClass.RenewRequest;
import fencepost.v1.IssuerOuterClass.RenewResponse;
import fencepost.v1.IssuerOuterClass.Renewed;
import fencepost.v1.IssuerOuterClass.ResponseHeader;
import fencepost.v1.IssuerOuterClass.ResumeRequest;
import fencepost.v1.IssuerOuterClass.ResumeResponse;
import fencepost.v1.IssuerOuterClass.Token;
import fencepost.v1.IssuerOuterClass.WatchRequest;
import fencepost.v1.IssuerOuterClass.WatchResponse;
import fencepost.v1.IssuerOuterClass.WithdrawRequest;
import fencepost.v1.IssuerOuterClass.WithdrawResponse;
import fencepost.v1.TicketsGrpc;
import io.grpc.MethodDescriptor;
import io.grpc.protobuf.StatusProto;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.function.Predicate;

/**
 * A method of the protocol, with the way to the header of its response.
 *
 * @param operation null if the client makes only single calls of the method
 */
record Rpc<Q, R>(
    MethodDescriptor<Q, R> method, Function<R, ResponseHeader> header, Operation<Q, R> operation) {
  /** The fields of a method in the messages of a {@link Pipeline}. */
  record Operation<Q, R>(
      BiFunction<PipelineRequest.Builder, Q, PipelineRequest.Builder> setRequest,
      Predicate<PipelineResponse> hasResponse,
      Function<PipelineResponse, R> getResponse) {}

  static final Rpc<StatusRequest, StatusResponse> STATUS =
      new Rpc<>(ClusterGrpc.getStatusMethod(), StatusResponse::getHeader);
  static final Rpc<AcquireRequest, AcquireResponse> ACQUIRE =
      new Rpc<>(
          IssuerGrpc.getAcquireMethod(),
          AcquireResponse::getHeader,
          new Operation<>(
              PipelineRequest.Builder::setAcquire,
              PipelineResponse::hasAcquire,
              PipelineResponse::getAcquire));
  static final Rpc<ResumeRequest, ResumeResponse> RESUME =
      new Rpc<>(TicketsGrpc.getResumeMethod(), ResumeResponse::getHeader);
  static final Rpc<WithdrawRequest, WithdrawResponse> WITHDRAW =
      new Rpc<>(IssuerGrpc.getWithdrawMethod(), WithdrawResponse::getHeader);
  static final Rpc<RenewRequest, RenewResponse> RENEW =
      new Rpc<>(
          IssuerGrpc.getRenewMethod(),
          RenewResponse::getHeader,
          new Operation<>(
              PipelineRequest.Builder::setRenew,
              PipelineResponse::hasRenew,
              PipelineResponse::getRenew));
  static final Rpc<ReleaseRequest, ReleaseResponse> RELEASE =
      new Rpc<>(
          IssuerGrpc.getReleaseMethod(),
          ReleaseResponse::getHeader,
          new Operation<>(
              PipelineRequest.Builder::setRelease,
              PipelineResponse::hasRelease,
              PipelineResponse::getRelease));
  static final Rpc<InspectRequest, InspectResponse> INSPECT =
      new Rpc<>(IssuerGrpc.getInspectMethod(), InspectResponse::getHeader);
  static final Rpc<ListRequest, ListResponse> LIST =
      new Rpc<>(IssuerGrpc.getListMethod(), ListResponse::getHeader);
  static final Rpc<WatchRequest, WatchResponse> WATCH =
      new Rpc<>(IssuerGrpc.getWatchMethod(), WatchResponse::getHeader);
  static final Rpc<AdmitRequest, AdmitResponse> ADMIT =
      new Rpc<>(GuardGrpc.getAdmitMethod(), AdmitResponse::getHeader);

  Rpc(MethodDescriptor<Q, R> method, Function<R, ResponseHeader> header) {
    this(method, header, null);
  }

  boolean followsAcquire() {
    return this == RENEW || this == RELEASE || this == WITHDRAW;
  }

  boolean needsLeader() {
    return this != STATUS && this != WATCH;
  }

  boolean changesState() {
    return this == ACQUIRE || this == RESUME || this == ADMIT || followsAcquire();
  }

  /**
   * Loads the classes for renewals, streams and errors now. Later, this would take its time from a
   * lease. Also, a class whose initializer meets a full heap stays unusable.
   */
  static void warmUp() {
    roundTrip(
        RENEW.method.getRequestMarshaller(),
        RenewRequest.newBuilder().addItems(RenewItem.newBuilder().setResource("r")).build());
    roundTrip(
        RENEW.method.getResponseMarshaller(),
        RenewResponse.newBuilder()
            .addOutcomes(RenewOutcome.newBuilder().setRenewed(Renewed.newBuilder()))
            .build());
    roundTrip(
        ACQUIRE.method.getResponseMarshaller(),
        AcquireResponse.newBuilder()
            .setGranted(Granted.newBuilder().setToken(Token.newBuilder()))
            .build());
    roundTrip(
        IssuerGrpc.getPipelineMethod().getResponseMarshaller(),
        PipelineResponse.newBuilder().setFailure(PipelineFailure.newBuilder()).build());
    var details = Any.pack(ErrorInfo.newBuilder().putMetadata("effect", "none").build());
    CallFailedException.of(
        null,
        StatusProto.toStatusRuntimeException(
            com.google.rpc.Status.newBuilder().addDetails(details).build()));
    Loss.of(RenewOutcome.getDefaultInstance().getEnded());
    Loss.notRenewed(null, 1, 1);
  }

  private static <M extends Message> void roundTrip(
      MethodDescriptor.Marshaller<M> marshaller, M message) {
    marshaller.parse(message.toByteString().newInput());
  }
}

package fencepost.client;

import fencepost.v1.IssuerOuterClass.AcquireResponse;
import fencepost.v1.IssuerOuterClass.PipelineRequest;
import fencepost.v1.IssuerOuterClass.PipelineResponse;
import fencepost.v1.IssuerOuterClass.ReleaseResponse;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.StreamObserver;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Function;

/** The end of a Pipeline at a node of the {@link FakeCluster}. */
final class FakeStream implements StreamObserver<PipelineRequest> {
  final List<PipelineRequest> requests = new CopyOnWriteArrayList<>();

  /** While it is set, operations are only recorded. Probes still get a response. */
  volatile boolean stuck;

  /** While it is set, all requests are only recorded. */
  volatile boolean frozen;

  volatile boolean cancelled;

  private final StreamObserver<PipelineResponse> responses;
  private final Function<PipelineRequest, Object> node;

  FakeStream(StreamObserver<PipelineResponse> responses, Function<PipelineRequest, Object> node) {
    this.responses = responses;
    this.node = node;
    ((ServerCallStreamObserver<PipelineResponse>) responses)
        .setOnCancelHandler(() -> cancelled = true);
  }

  PipelineRequest last() {
    return requests.getLast();
  }

  synchronized void answer(PipelineRequest request) {
    var response = PipelineResponse.newBuilder().setId(request.getId());
    Object result = node.apply(request);
    if (result instanceof AcquireResponse.Builder acquire) {
      response.setAcquire(acquire);
    } else if (result instanceof ReleaseResponse.Builder release) {
      response.setRelease(release);
    } else if (result instanceof Throwable error) {
      var status = StatusProto.fromThrowable(error);
      response.getFailureBuilder().setCode(status.getCode()).setDetails(status.toByteString());
    } else {
      return;
    }
    responses.onNext(response.build());
  }

  synchronized void end(Throwable status) {
    frozen = true;
    responses.onError(status);
  }

  @Override
  public void onNext(PipelineRequest request) {
    boolean served = !frozen && !(stuck && (request.hasAcquire() || request.hasRelease()));
    requests.add(request);
    if (served) {
      answer(request);
    }
  }

  @Override
  public void onError(Throwable error) {}

  @Override
  public void onCompleted() {}
}

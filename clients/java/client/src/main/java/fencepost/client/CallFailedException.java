package fencepost.client;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.util.List;
import java.util.Map;

/** The cluster refused a call, or did not answer within the timeout. */
public final class CallFailedException extends FencepostException {
  private static final long serialVersionUID = 1;
  @JsonProperty private final Status.Code code;
  private boolean retryable;
  private final boolean fromNode;
  private final long retryAfterMs;
  private boolean requestEnded;

  /** The exceptions of gRPC cannot be serialized. The message repeats what this one says. */
  private final transient Throwable grpcError;

  /** A failure that the client has detected. */
  CallFailedException(Status status, String message) {
    this(message, status.getCode(), null, Map.of());
  }

  private CallFailedException(
      String message, Status.Code code, Throwable cause, Map<String, String> details) {
    super(message, !hadNoEffect(code, details));
    grpcError = cause;
    this.code = code;
    fromNode = details.containsKey("effect");
    String retryAfter = details.getOrDefault("retry_after_ms", "");
    retryAfterMs = retryAfter.matches("[0-9]{1,12}") ? Long.parseLong(retryAfter) : -1;
    retryable =
        !Versions.isMismatch(cause)
            && switch (code) {
              case UNAVAILABLE, DEADLINE_EXCEEDED -> true;
              case UNAUTHENTICATED, PERMISSION_DENIED -> hadOldCredentials();
              // A proxy's rate limit and ENHANCE_YOUR_CALM of HTTP/2 have this code too.
              case RESOURCE_EXHAUSTED -> !fromNode || retryAfterMs >= 0;
              // Nodes always send details. Without them, these codes report a broken connection, or
              // another service that has the address now.
              case CANCELLED, INTERNAL, UNKNOWN, UNIMPLEMENTED -> !fromNode;
              default -> false;
            };
  }

  private CallFailedException(CallFailedException original, String advice) {
    super(original.getMessage() + advice, original.canHaveHadEffect());
    code = original.code;
    retryable = original.retryable;
    fromNode = original.fromNode;
    retryAfterMs = original.retryAfterMs;
    requestEnded = original.requestEnded;
    grpcError = original.grpcError;
  }

  /** A request or its grant has ended before the caller got a lease. A new hold can succeed. */
  static CallFailedException ofEndedRequest(String message) {
    var failure = new CallFailedException(Status.FAILED_PRECONDITION, message);
    failure.requestEnded = true;
    return failure;
  }

  /** A scheduled job has missed its {@linkplain Call#latest latest time} at a healthy cluster. */
  static CallFailedException tooLate() {
    var failure =
        new CallFailedException(
            Status.UNAVAILABLE,
            "the request has waited behind other calls of this client for longer than its minimum"
                + " hold, so it could repeat a job that has finished elsewhere; start fewer holds"
                + " at once");
    failure.retryable = false;
    failure.requestEnded = true;
    return failure;
  }

  /** Converts the error of an attempt at a node. */
  static CallFailedException of(Node node, Throwable error) {
    Status status = Status.fromThrowable(error);
    String cause = status.getCause() == null ? "" : " (" + status.getCause() + ")";
    String remedy = Versions.isMismatch(error) ? Versions.REMEDY : "";
    return new CallFailedException(
        node + ": " + error.getMessage() + cause + remedy, status.getCode(), error, details(error));
  }

  /**
   * Returns the gRPC status of the last attempt. It is FAILED_PRECONDITION if the client refused a
   * response, such as one from another cluster.
   */
  public Status.Code code() {
    return code;
  }

  @Override
  public boolean isTemporary() {
    return switch (code) {
      case RESOURCE_EXHAUSTED -> true;
      case UNAUTHENTICATED, PERMISSION_DENIED -> false;
      default -> retryable || requestEnded;
    };
  }

  /** Returns the error of gRPC, if there is one. Serialization leaves it out. */
  @JsonIgnore
  @Override
  public Throwable getCause() {
    return grpcError;
  }

  /** Returns a copy with a longer message. Concurrent calls may share the original. */
  CallFailedException withAdvice(String advice) {
    return new CallFailedException(this, advice);
  }

  /** Returns a copy of a node's refusal that can be retried. */
  CallFailedException withOldCredentials() {
    var cause = new Attempt.OldCredentialsException(grpcError);
    return new CallFailedException(getMessage(), code, cause, details(cause));
  }

  /** Returns whether no node could serve the call, as opposed to a refusal of this caller. */
  boolean isOutage() {
    return retryable
        && !hadOldCredentials()
        && !isRecall()
        && code != Status.Code.RESOURCE_EXHAUSTED;
  }

  /** Returns whether a healthy node asks a waiter to repeat its request. */
  boolean isRecall() {
    return code == Status.Code.UNAVAILABLE && retryAfterMs == 0 && hasReason("UNKNOWN_OUTCOME");
  }

  boolean isOverload() {
    return code == Status.Code.RESOURCE_EXHAUSTED && hasReason("OVERLOADED");
  }

  boolean isTimeout() {
    return code == Status.Code.DEADLINE_EXCEEDED;
  }

  private boolean hasReason(String reason) {
    return errorInfo(grpcError).getReason().equals(reason);
  }

  /** Returns whether a limit, such as a quota, has refused a call that had no effect. */
  boolean isLimitRefusal() {
    return !canHaveHadEffect() && hasReason("LIMIT");
  }

  boolean isRetryable() {
    return retryable;
  }

  boolean hadOldCredentials() {
    return grpcError instanceof Attempt.OldCredentialsException;
  }

  boolean isFromNode() {
    return fromNode;
  }

  long retryAfterMs() {
    return retryAfterMs;
  }

  /**
   * A node says so in its details. Another service refuses an unknown method without reading it.
   */
  private static boolean hadNoEffect(Status.Code code, Map<String, String> details) {
    String effect = details.get("effect");
    return effect == null ? code == Status.Code.UNIMPLEMENTED : effect.equals("none");
  }

  private static Map<String, String> details(Throwable error) {
    return errorInfo(error).getMetadataMap();
  }

  private static ErrorInfo errorInfo(Throwable error) {
    try {
      var status = error == null ? null : StatusProto.fromThrowable(error);
      for (Any detail : status == null ? List.<Any>of() : status.getDetailsList()) {
        if (detail.is(ErrorInfo.class)) {
          return ErrorInfo.parseFrom(detail.getValue());
        }
      }
      return ErrorInfo.getDefaultInstance();
    } catch (InvalidProtocolBufferException | IllegalArgumentException malformed) {
      return ErrorInfo.getDefaultInstance();
    }
  }
}

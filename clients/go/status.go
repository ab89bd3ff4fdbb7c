package fencepost

import (
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errorInfo returns nil if the error comes from the network or a proxy instead of a node.
func errorInfo(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Domain == "fencepost" {
			return info
		}
	}
	return nil
}

// canHaveHadEffect takes whether an attempt may have reached the node, and its error.
func canHaveHadEffect(sent bool, err error) bool {
	return err == nil || sent && errorInfo(err).GetMetadata()["effect"] != "none" && !isUnknownMethod(err)
}

func retryAfter(err error) (time.Duration, bool) {
	ms, err := strconv.ParseUint(errorInfo(err).GetMetadata()["retry_after_ms"], 10, 32)
	return fromMillis(ms), err == nil
}

// isRecall reports whether a healthy node has ended a wait, to find out whether its process is frozen.
func isRecall(err error) bool {
	if status.Code(err) != codes.Unavailable {
		return false
	}
	pause, ok := retryAfter(err)
	return ok && pause == 0 && errorInfo(err).GetReason() == "UNKNOWN_OUTCOME"
}

func isOverloaded(err error) bool { return errorInfo(err).GetReason() == "OVERLOADED" }

func isLimit(err error) bool { return errorInfo(err).GetReason() == "LIMIT" }

func isRetryable(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded:
		return true
	case codes.ResourceExhausted:
		_, ok := retryAfter(err)
		return ok || errorInfo(err) == nil // A proxy's rate limit and ENHANCE_YOUR_CALM have no details.
	case codes.Canceled, codes.Internal, codes.Unknown, codes.Unimplemented:
		// Without details, the stream broke, or another service has the address now.
		return errorInfo(err) == nil
	}
	return false
}

// isUnknownMethod reports whether another service at the address has refused a call without reading it.
func isUnknownMethod(err error) bool {
	return status.Code(err) == codes.Unimplemented && errorInfo(err) == nil
}

// isTemporaryStatus reports whether a caller without a deadline should try again after err.
func isTemporaryStatus(err error) bool {
	return isRetryable(err) || status.Code(err) == codes.ResourceExhausted
}

// isLimitRefusal reports whether a limit, such as a quota, has refused a call that had no effect.
func isLimitRefusal(err error) bool {
	failure, ok := err.(*CallError)
	return ok && !failure.effect && isLimit(err)
}

// annotate adds text around the message of a status, and keeps its code and details.
func annotate(before string, err error, after string) error {
	failure := status.Convert(err).Proto()
	failure.Message = before + failure.Message + after
	return status.ErrorProto(failure)
}

// withCode changes the code of a status, and keeps its message and details.
func withCode(code codes.Code, err error) error {
	failure := status.Convert(err).Proto()
	failure.Code = int32(code)
	return status.ErrorProto(failure)
}

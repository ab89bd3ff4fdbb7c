package fenceposttest

import (
	"regexp"
	"strconv"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const sharedSlots = 256

var sharedPart = regexp.MustCompile(`^(.{1,149})/(?:exclusive|shared/(0|[1-9][0-9]{0,2}))$`)

// sharedLockOf returns the name of the shared lock of which the resource is a part, or "".
func sharedLockOf(resource string) string {
	match := sharedPart.FindStringSubmatch(resource)
	if match == nil {
		return ""
	}
	if slot, _ := strconv.Atoi(match[2]); slot >= sharedSlots { // The exclusive side has no number.
		return ""
	}
	return match[1]
}

// isInSharedUse reports whether a request for the resource is a plain one beside a shared lock.
func (s *issuer) isInSharedUse(resource string) bool {
	if sharedLockOf(resource) != "" {
		return false
	}
	for part, l := range s.locks {
		if l.sharedLock == resource && s.expire(part) != nil {
			return true
		}
	}
	return false
}

// isInPlainUse reports whether the plain lock with the name of a shared lock has running work or a waiter.
func (s *issuer) isInPlainUse(sharedLock string) bool {
	l := s.expire(sharedLock)
	return l != nil && l.sharedLock == "" && (!l.grant.isFinished || len(l.queue) > 0)
}

func sharedUseError(resource string) error {
	refusal := status.Newf(codes.FailedPrecondition, "`%[1]s` is in use as a shared lock, whose holders a plain lock does not exclude: "+
		"take the exclusive or the shared side, as in `fencepost hold %[1]s --exclusive`, or use another name", resource)
	return withReason(refusal, "REFUSED", map[string]string{"effect": "none"})
}

func plainUseError(sharedLock string) error {
	refusal := status.Newf(codes.ResourceExhausted, "`%[1]s` is in use as a plain lock, which does not exclude the holders of a shared lock: "+
		"let its holder take the exclusive side, as in `fencepost hold %[1]s --exclusive`, or rename one of the locks", sharedLock)
	return withReason(refusal, "LIMIT", map[string]string{"effect": "none", "retry_after_ms": "500"})
}

func withReason(refusal *status.Status, reason string, metadata map[string]string) error {
	refusal, _ = refusal.WithDetails(&errdetails.ErrorInfo{Domain: "fencepost", Reason: reason, Metadata: metadata})
	return refusal.Err() // Only a status without an error refuses details.
}

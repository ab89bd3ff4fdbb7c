package fencepost

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// A LossReason says why a lease has ended. Later releases may add reasons.
type LossReason string

// The reasons have the same names in all languages.
const (
	LossNotRenewed  LossReason = "not_renewed" // The cluster acknowledged no renewal before the deadline.
	LossExpired     LossReason = "expired"
	LossRevoked     LossReason = "revoked"
	LossSuperseded  LossReason = "superseded"   // Another process took the lock over, for example with [Client.TicketOf].
	LossUnknown     LossReason = "unknown"      // The cluster does not know the grant, or was replaced.
	LossReleased    LossReason = "released"     // This or another process has released the lock, or this one has detached it.
	LossMaximumHold LossReason = "maximum_hold" // See [WithAtMost].
	LossClosed      LossReason = "closed"       // [Client.Close] was called.
)

// LostError says which lease has ended, and why. It matches [ErrLost]. Use [errors.As] to find it in the
// error of a hold, of [Lease.Check] or of an [Event], or in the [context.Cause] of the work's context.
type LostError struct {
	Resource string
	Reason   LossReason

	token uint64
	cause error // nil if the client did not make the error
}

func (e *LostError) Error() string {
	if e.cause == nil {
		return fmt.Sprintf("%v: %q (%s)", ErrLost, e.Resource, e.Reason)
	}
	return fmt.Sprintf("%v: %q with token %d: %v", ErrLost, e.Resource, e.token, e.cause)
}

// MarshalText returns the message.
func (e *LostError) MarshalText() ([]byte, error) { return []byte(e.Error()), nil }

// Is supports [errors.Is].
func (e *LostError) Is(target error) bool { return target == ErrLost }

// Unwrap returns the cause, such as [ErrClosed].
func (e *LostError) Unwrap() error { return e.cause }

// These causes are no failure of the hold.
var (
	errReleased = errors.New("it was released")
	errDetached = errors.New("it was detached")
)

func (l *Lease) lossError(reason LossReason, cause error) *LostError {
	return &LostError{Resource: l.resource, Reason: reason, token: l.token, cause: cause}
}

var lossReasons = map[pb.EndedHow]LossReason{
	pb.EndedHow_ENDED_HOW_SUPERSEDED: LossSuperseded,
	pb.EndedHow_ENDED_HOW_RELEASED:   LossReleased,
	pb.EndedHow_ENDED_HOW_EXPIRED:    LossExpired,
	pb.EndedHow_ENDED_HOW_REVOKED:    LossRevoked,
}

// describeEnd explains the cluster's answer. It gets nil if the cluster does not know the grant.
func describeEnd(ended *pb.Ended) (LossReason, error) {
	if ended == nil {
		return LossUnknown, errors.New("the cluster does not know the grant")
	}
	how := strings.ToLower(strings.TrimPrefix(ended.How.String(), "ENDED_HOW_"))
	return cmp.Or(lossReasons[ended.How], LossUnknown), fmt.Errorf("the grant has ended (%s)", how)
}

// describeLateRenewal explains a missed deadline. The failure of the last attempt may be nil. It comes before
// a stall, because a longer TTL does not repair a node.
func describeLateRenewal(ttl, stalled time.Duration, failure error) error {
	const summary = "the lease was not renewed in time"
	if stalled < ttl/3 {
		if failure == nil {
			return errors.New(summary)
		}
		return fmt.Errorf("%s: the last renewal failed: %s", summary, status.Convert(failure).Message())
	}
	return fmt.Errorf("%s: %sthis process was stalled for %.1f s; it was probably paused or suspended, "+
		"or had no CPU time or too little memory; use a longer TTL than %v", summary, describeFailureInStall(failure), stalled.Seconds(), ttl)
}

// describeFailureInStall omits the node and the advice of a timeout, because a stall causes those at healthy nodes too.
func describeFailureInStall(failure error) string {
	switch {
	case failure == nil:
		return ""
	case status.Code(failure) == codes.DeadlineExceeded && errorInfo(failure) == nil:
		return "the last renewal timed out, because of the stall or an outage; also, "
	}
	return "the last renewal failed: " + status.Convert(failure).Message() + "; also, "
}

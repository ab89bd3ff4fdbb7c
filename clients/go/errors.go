package fencepost

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"fencepost.invalid/fencepost/guard"
)

// Test for these errors with [errors.Is].
var (
	// ErrNotAcquired means that another holder had the lock until the end of the wait. A wait that
	// ends in an outage returns a [CallError] instead.
	ErrNotAcquired = errorf("fencepost: lock not acquired")
	// ErrLost means that the lease has ended, and another holder may have the lock. A [LostError] says why.
	ErrLost = errorf("fencepost: lock lost")
	// ErrTicketRefused matches each [TicketRefusedError].
	ErrTicketRefused = errorf("fencepost: ticket refused")
	// ErrClosed means that [Client.Close] was called.
	ErrClosed = errorf("fencepost: client closed")
)

// IsTemporary reports whether running the same job again later can succeed. It also looks into
// wrapped errors, and into a [NestedError].
//
// It is true for an outage, a timeout (also [context.DeadlineExceeded]), an overload, a quota,
// [ErrNotAcquired], [ErrLost] and [guard.ErrOldSnapshot]. It is false for an invalid argument, a denied call,
// a closed client, a refused ticket or token, conflicting clusters, another service at an endpoint, a
// cancellation, and all other errors.
func IsTemporary(err error) bool {
	var nested *NestedError
	var failure *CallError
	switch {
	case errors.Is(err, ErrClosed): // Close also causes a loss.
		return false
	case errors.Is(err, ErrNotAcquired), errors.Is(err, ErrLost), errors.Is(err, context.DeadlineExceeded), errors.Is(err, guard.ErrOldSnapshot):
		return true
	case errors.As(err, &nested):
		return IsTemporary(nested.Err)
	case errors.As(err, &failure):
		// With Aborted, the request or its grant has ended before the work began.
		return failure.status.Code() == codes.Aborted || isTemporaryStatus(failure) && !isUnknownMethod(failure)
	}
	return false
}

// errorf is [fmt.Errorf] for errors that reach the caller. Encoders such as encoding/json write
// their message instead of an empty object.
func errorf(format string, args ...any) error { return &textError{fmt.Errorf(format, args...)} }

type textError struct{ error }

func (e *textError) MarshalText() ([]byte, error) { return []byte(e.Error()), nil }

func (e *textError) Unwrap() error {
	if wrapper, ok := e.error.(interface{ Unwrap() error }); ok {
		return wrapper.Unwrap()
	}
	if _, ok := e.error.(interface{ Unwrap() []error }); ok {
		return e.error
	}
	return nil
}

// InvalidError reports a bad argument or setting. Nothing was sent.
type InvalidError struct {
	// Field is "resource", "resources", "prefix", "slots", "work", "options", "ttl", "wait", "atLeast",
	// "atMost", "keepAfterFailure", "releaseOnMarkFailed", "timeout", "owner", "keep", "notice", "lease", "ticket",
	// "clock", "fence", "token", "issuer", a field of [Config], or an environment variable.
	Field  string
	Reason string
}

func (e *InvalidError) Error() string {
	return fmt.Sprintf("fencepost: invalid %s: %s", e.Field, e.Reason)
}

func invalid(field, format string, args ...any) error {
	return &InvalidError{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// CallError means that the cluster refused a call, or did not answer within [Config.Timeout].
// [status.Code] returns its gRPC code.
type CallError struct {
	method string
	status *status.Status
	effect bool
}

func (e *CallError) Error() string {
	return fmt.Sprintf("fencepost: %s failed (%s): %s", e.method, e.status.Code(), e.status.Message())
}

// MarshalText returns the message.
func (e *CallError) MarshalText() ([]byte, error) { return []byte(e.Error()), nil }

// GRPCStatus returns the status of the last attempt.
func (e *CallError) GRPCStatus() *status.Status { return e.status }

// CanHaveHadEffect reports whether the cluster may have granted or queued the request. The client
// then withdraws it in the background, and the resource can seem busy until that succeeds.
// After [Client.Admit], it reports whether the mark may have risen, and after [Client.ReleaseTicket] or
// [Client.RenewTicket], whether the lock may be released or renewed.
func (e *CallError) CanHaveHadEffect() bool { return e.effect }

// A TicketReason says why a ticket was refused. Later releases may add reasons.
type TicketReason string

// The reasons have the same names in all languages.
const (
	TicketUsed     TicketReason = "used" // Another call has resumed it.
	TicketReleased TicketReason = "released"
	TicketExpired  TicketReason = "expired"
	TicketRevoked  TicketReason = "revoked"
	TicketUnknown  TicketReason = "unknown" // The cluster never had its grant, or has forgotten how that ended.
)

// TicketRefusedError means that a ticket can no longer be resumed, and that this call did not run the
// work. It does not mean that the work is done: the process that used the ticket may have crashed.
type TicketRefusedError struct {
	Resource string
	Reason   TicketReason
}

func (e *TicketRefusedError) Error() string {
	return fmt.Sprintf("%v: %q (%s); this does not mean that the work is done", ErrTicketRefused, e.Resource, e.Reason)
}

// Is supports [errors.Is].
func (e *TicketRefusedError) Is(target error) bool { return target == ErrTicketRefused }

// NestedError means that the work of a hold ran, and returned the [ErrNotAcquired] or the
// [TicketRefusedError] of another hold. It hides these from [errors.Is] and [errors.As], because they
// would claim that the work did not run. Both functions find everything else in Err.
type NestedError struct {
	// Err is what the work returned.
	Err error
}

func (e *NestedError) Error() string { return fmt.Sprint("fencepost: the work failed: ", e.Err) }

// MarshalText returns the message.
func (e *NestedError) MarshalText() ([]byte, error) { return []byte(e.Error()), nil }

// Is supports [errors.Is].
func (e *NestedError) Is(target error) bool {
	return target != ErrNotAcquired && target != ErrTicketRefused && errors.Is(e.Err, target)
}

// As supports [errors.As].
func (e *NestedError) As(target any) bool {
	_, isRefusal := target.(**TicketRefusedError)
	return !isRefusal && errors.As(e.Err, target)
}

// holdError combines the error of the work with the loss of its lock. Both may be nil.
func holdError(err, loss error) error {
	if err == nil {
		return loss
	}
	if errors.Is(err, ErrNotAcquired) || errors.Is(err, ErrTicketRefused) {
		err = &NestedError{err}
	}
	if loss == nil || errors.Is(err, loss) {
		return err
	}
	return errorf("%[2]w (%[1]w)", loss, err) // With this order, errors.As prefers the loss to that of a nested hold.
}

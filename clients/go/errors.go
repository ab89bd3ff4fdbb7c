package fencepost

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/status"
)

// Test for these errors with [errors.Is].
var (
	// ErrNotAcquired means that another holder had the lock until the end of the wait.
	ErrNotAcquired = errors.New("fencepost: lock not acquired")
	// ErrLost means that the lease has ended, and another holder may have the lock.
	ErrLost = errors.New("fencepost: lock lost")
	// ErrClosed means that [Client.Close] was called.
	ErrClosed = errors.New("fencepost: client closed")
)

// InvalidError reports a bad argument or setting. Nothing was sent.
type InvalidError struct {
	// Field is "resource", "resources", "slots", "work", "options", "ttl", "wait", a field of [Config],
	// or an environment variable.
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
}

func (e *CallError) Error() string {
	return fmt.Sprintf("fencepost: %s failed (%s): %s", e.method, e.status.Code(), e.status.Message())
}

// GRPCStatus returns the status of the last attempt.
func (e *CallError) GRPCStatus() *status.Status { return e.status }

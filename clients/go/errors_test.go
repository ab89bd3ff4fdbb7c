package fencepost

import (
	"context"
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"fencepost.invalid/fencepost/guard"
)

func TestTemporaryErrorsAreFoundThroughWrapping(t *testing.T) {
	fromNode := func(code codes.Code) error {
		var e exchange
		e.fail(code, nil)
		return &CallError{status: status.Convert(e.err)}
	}
	for want, errs := range map[bool][]error{
		true: {
			ErrNotAcquired, holdError(context.Canceled, ErrLost), context.DeadlineExceeded, errStartAgain, guard.ErrOldSnapshot,
			fromNode(codes.Unavailable), fromNode(codes.ResourceExhausted), fromNode(codes.Aborted),
		},
		false: {
			nil, io.EOF, context.Canceled, ErrClosed, new(Lease).lossError(LossClosed, ErrClosed), invalid("ttl", "is bad"), ticketRefusal("r", 0),
			fromNode(codes.InvalidArgument), fromNode(codes.PermissionDenied), fromNode(codes.Unauthenticated),
			fromNode(codes.FailedPrecondition), &CallError{status: status.New(codes.Unimplemented, "")},
			&guard.StaleError{}, &guard.ForeignTokenError{}, guard.ErrMissingTable, guard.ErrTransaction, guard.ErrNotFound,
		},
	} {
		for _, err := range errs {
			if IsTemporary(err) != want || IsTemporary(holdError(fmt.Errorf("job 7: %w", err), nil)) != want {
				t.Errorf("IsTemporary(%v) is not %v", err, want)
			}
		}
	}
}

package fencepost

import (
	"context"
	"reflect"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/guard"
	"fencepost.invalid/fencepost/internal/name"
)

// Admit presents one token to the cluster's guard register, which raises the mark of its resource.
// It is for resources that cannot store a mark: a newer holder can write between Admit and your write.
//
// Write only if it returns nil. A refusal is a [guard.StaleError] or a [guard.ForeignTokenError]. A
// token that was never issued is a [CallError] with the code FailedPrecondition.
func (c *Client) Admit(ctx context.Context, fence guard.Fence) error {
	return c.admit(ctx, fence, false)
}

// AdmitOnce is [Client.Admit], but also refuses a token that was admitted before. It does not repeat
// an attempt that may have used up the token: see [CallError.CanHaveHadEffect].
func (c *Client) AdmitOnce(ctx context.Context, fence guard.Fence) error {
	return c.admit(ctx, fence, true)
}

func (c *Client) admit(ctx context.Context, fence guard.Fence, once bool) error {
	s, err := onlySequencer(fence)
	if err != nil {
		return err
	}
	request := &pb.AdmitRequest{Issuer: s.Issuer, Resource: s.Resource, Token: uint64(s.Token), Once: once}
	return c.operate(ctx, func(ctx context.Context) error {
		hasEffect := false
		options := callOptions{method: "Admit", deadline: deadlineIn(c.timeout)}
		if once {
			// There may be no second attempt, so the first gets all the time.
			options.timeout, options.isSpent = c.timeout, func() bool { return hasEffect }
		}
		result, err := c.call(ctx, options, func(ctx context.Context, conn *connection) (response, error) {
			var receiver peer.Peer
			result, err := pb.NewGuardClient(conn).Admit(ctx, request, grpc.Peer(&receiver))
			hasEffect = hasEffect || canHaveHadEffect(receiver.Addr != nil, err)
			return result, err
		})
		if failure, ok := err.(*CallError); ok {
			failure.effect = hasEffect
		}
		if err != nil {
			return err
		}
		return admitError(s, result.(*pb.AdmitResponse))
	})
}

func onlySequencer(fence guard.Fence) (s guard.Sequencer, _ error) {
	if _, isExclusive := fence.(*ExclusiveLease); isExclusive {
		return s, invalid("fence", "an exclusive holder must raise the marks of both sides; use a fenced transaction, such as guard.Fenced")
	}
	if value := reflect.ValueOf(fence); fence == nil || value.Kind() == reflect.Pointer && value.IsNil() || len(fence.Sequencers()) != 1 {
		return s, invalid("fence", "must have exactly one token")
	}
	if s = fence.Sequencers()[0]; s.Token < 1 {
		return s, invalid("token", "must be at least 1, not %d", s.Token)
	}
	if err := name.Check(s.Issuer, name.MaxIssuer); err != nil {
		return s, invalid("issuer", "%v", err)
	}
	return s, checkResource(s.Resource)
}

func admitError(s guard.Sequencer, result *pb.AdmitResponse) error {
	switch outcome := result.Outcome.(type) {
	case *pb.AdmitResponse_Admitted:
		return nil
	case *pb.AdmitResponse_Stale:
		return &guard.StaleError{Presented: s.Token, Required: int64(outcome.Stale.Required)}
	case *pb.AdmitResponse_Foreign:
		return &guard.ForeignTokenError{Presented: s.Issuer, Expected: outcome.Foreign.ExpectedIssuer}
	case *pb.AdmitResponse_Ahead:
		return &CallError{"Admit", status.Newf(codes.FailedPrecondition, "token %d was never issued: %s", s.Token, outcome.Ahead.Advice), false}
	}
	return &CallError{"Admit", status.New(codes.Internal, "the response has no outcome that this client knows"), true}
}

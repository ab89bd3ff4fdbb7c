package fencepost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// A sharedRequest acquires one side of a shared lock. It takes one ordinary lock, and then waits until the
// other side has no grant with a lower token. Tokens rise across all resources, so of two callers in
// conflict, the later one always finds the earlier one, and only the later one waits.
type sharedRequest struct {
	*hold
	name        string
	isExclusive bool
	waitEnd     time.Time
}

func (s *sharedRequest) waitLeft() time.Duration { return max(time.Until(s.waitEnd), 0) }

// enter adds the lease to the hold when its work may begin.
func (s *sharedRequest) enter(ctx context.Context) error {
	s.waitEnd = time.Now().Add(s.wait)
	for {
		err := s.enterWithNewGrant(ctx)
		loss, isLoss := err.(*LostError)
		if hasExpired := isLoss && (loss.Reason == LossExpired || loss.Reason == LossNotRenewed); !hasExpired || s.waitLeft() == 0 {
			return err
		}
	}
}

// enterWithNewGrant releases its grant after any error. A loss during the wait does not notify the hold,
// whose work may still run with another grant.
func (s *sharedRequest) enterWithNewGrant(ctx context.Context) error {
	granted, notify := context.WithCancelCause(ctx)
	defer notify(nil)
	lease := s.newLease(s.name+exclusiveSuffix, s.ttl, notify)
	obtain := s.obtainSlot
	if s.isExclusive {
		obtain = s.obtainInQueue
	}
	if err := obtain(ctx, lease); err != nil {
		return err
	}
	err := s.awaitEarlier(granted, lease)
	if failure, ok := err.(*CallError); ok {
		failure.effect = true // The grant stays until its release succeeds.
	}
	if err := cmp.Or(ctx.Err(), lease.Check(), err); err != nil {
		lease.finish()
		s.abandon(lease.release(), cleanupGrace)
		return err
	}
	s.adopt(lease)
	return nil
}

func (s *sharedRequest) obtainInQueue(ctx context.Context, lease *Lease) error {
	if s.waitLeft() > 0 {
		s.warnIfNested(lease.resource)
	}
	return s.explainDenial(s.obtain(ctx, lease, s.waitLeft()), "hold")
}

// obtainSlot is [hold.obtain] for a random slot, which becomes the resource of the lease.
func (s *sharedRequest) obtainSlot(ctx context.Context, lease *Lease) error {
	var refusal error
	var free []string // as far as the caller knows
	lease.resource = sharedSlot(s.name, rand.IntN(sharedSlots))
	for tries := 1; tries <= arrivalTries; tries++ {
		if refusal = s.obtainBy(ctx, lease, 0, deadlineIn(s.waitLeft()+s.callTimeout())); !errors.Is(refusal, ErrNotAcquired) {
			return s.explainDenial(refusal, "hold")
		}
		if tries == arrivalTries {
			free = slices.DeleteFunc(free, func(slot string) bool { return slot == lease.resource })
		} else if held, err := s.listSlots(ctx, 0, s.waitEnd); err != nil {
			return err
		} else {
			free = slices.DeleteFunc(allSharedSlots(s.name), func(slot string) bool { return held.grants[slot] != nil })
		}
		if len(free) == 0 {
			// Callers that have raced for the last free slot must not all queue for it.
			lease.resource = sharedSlot(s.name, rand.IntN(sharedSlots))
			break
		}
		lease.resource = free[rand.IntN(len(free))]
	}
	if s.waitLeft() == 0 {
		return errorf("%w; found no free slot of %q", refusal, s.name)
	}
	return s.obtainInQueue(ctx, lease)
}

// readEarlier returns the other side's grants with a lower token than the lease, and the position of the read.
// The read is at least as new as the grant of afterToken, or linearizable if that is 0.
func (s *sharedRequest) readEarlier(ctx context.Context, lease *Lease, afterToken uint64, retryEnd time.Time) (earlier []*pb.Grant, _ *pb.Cursor, _ error) {
	read, otherSide := s.inspectExclusive, []string{s.name + exclusiveSuffix}
	if s.isExclusive {
		read, otherSide = s.listSlots, allSharedSlots(s.name)
	}
	found, err := read(ctx, afterToken, retryEnd)
	if err != nil {
		return nil, nil, err
	}
	lease.loseUnlessFrom(found.cursor.ClusterId)
	for _, resource := range otherSide {
		if grant := found.grants[resource]; grant != nil && grant.Token.GetValue() < lease.token {
			earlier = append(earlier, grant)
		}
	}
	return earlier, found.cursor, nil
}

func (s *sharedRequest) listSlots(ctx context.Context, afterToken uint64, retryEnd time.Time) (*listing, error) {
	// A larger page would weigh more in a node's limits.
	found, err := s.list(ctx, &pb.ListRequest{Prefix: s.name + sharedInfix, PageSize: sharedSlots, AfterToken: afterToken}, retryEnd)
	return found, s.explainDenial(err, "read")
}

func (s *sharedRequest) inspectExclusive(ctx context.Context, afterToken uint64, retryEnd time.Time) (*listing, error) {
	request := &pb.InspectRequest{Resource: s.name + exclusiveSuffix, AfterToken: afterToken}
	result, err := s.read(ctx, "Inspect", retryEnd, func(ctx context.Context, conn *connection) (response, error) {
		return conn.Inspect(ctx, request)
	})
	if err != nil {
		return nil, s.explainDenial(err, "read")
	}
	found := newListing(result.GetHeader())
	found.grants[request.Resource] = result.(*pb.InspectResponse).Grant
	return found, nil
}

// explainDenial adds the missing access rule. The node suggests only the resource of one call, such as a random slot.
func (s *sharedRequest) explainDenial(err error, right string) error {
	if failure, ok := err.(*CallError); ok && failure.status.Code() == codes.PermissionDenied {
		advice := fmt.Sprintf("; a shared lock needs %s = [%q] in the caller's access rules", right, s.name+"/")
		failure.status = status.Convert(annotate("", failure, advice))
	}
	return err
}

package fencepost

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// Resume is [Client.Hold] for the lock of a ticket from [Lease.Detach]. Of all calls for one ticket, at
// most one runs its work. Its lease has a higher token, and waiters keep their positions. The others
// return a [TicketRefusedError], as does a call for a ticket that has expired or was released.
//
// The lock keeps its owner, but no other option of the sender. [WithWait] and [WithOwner] are refused.
// So is a ticket that is damaged or from another issuer. With access control, the sender and the
// receiver must be the same caller.
//
// If ctx ends, or after a [CallError] that can have had an effect, the ticket may be used up. The client
// then releases the lock.
func (c *Client) Resume(ctx context.Context, ticket string, work func(context.Context, *Lease) error, options ...Option) error {
	h, t, err := c.newResume(ticket, options)
	if err := cmp.Or(err, checkWork(work)); err != nil {
		return err
	}
	return h.run(ctx, t.Resource, func(ctx context.Context) error { return h.resume(ctx, t) }, h.withLease(work))
}

// ResumeLock is [Client.Resume] in the form of [Client.Lock].
func (c *Client) ResumeLock(ctx context.Context, ticket string, options ...Option) (*Handle, error) {
	h, t, err := c.newResume(ticket, options)
	if err != nil {
		return nil, err
	}
	return h.newHandle(ctx, t.Resource, func(ctx context.Context) error { return h.resume(ctx, t) })
}

func (c *Client) newResume(text string, options []Option) (*hold, ticket, error) {
	t, err := parseTicket(text)
	h := c.newHold()
	h.holder, h.resumes = t.Holder, true
	return h, t, cmp.Or(err, h.apply(options))
}

// resume adds the lease of a ticket to the hold, or cleans up after its request. Unlike [hold.obtain],
// it never starts again: an Acquire under the ticket's holder name would supersede the winner.
func (h *hold) resume(ctx context.Context, t ticket) error {
	lease, deadline := h.newLease(t.Resource, h.ttl, h.notify), deadlineIn(h.callTimeout())
	lease.issuer = t.Issuer
	request := &pb.ResumeRequest{
		Resource: t.Resource, Holder: t.Holder, Token: t.Token, Issuer: t.Issuer, TtlMs: toMillis(h.ttl), RequestId: randomBytes(16),
	}
	outcome, firstSent, hasEffect, err := h.client.sendResume(ctx, t, request, deadline)
	switch {
	case err != nil:
	case outcome.GetGranted() != nil:
		err = h.acceptGrant(ctx, lease, outcome.GetGranted(), firstSent, deadline)
	case outcome.GetRefused() != nil:
		err = ticketRefusal(t.Resource, outcome.GetRefused().How)
	default:
		err = &CallError{method: "Resume", status: status.Newf(codes.Aborted, "the request ended without a grant (%v)", outcome.GetLeft().GetHow())}
	}
	if err == nil {
		h.client.startRenewals(lease)
		h.leases = append(h.leases, lease)
		return nil
	}
	if lease.token != 0 || hasEffect && !errors.Is(err, ErrTicketRefused) {
		h.withdraw(&pb.AcquireRequest{
			Resource: t.Resource, Holder: t.Holder, TtlMs: request.TtlMs, RequestId: request.RequestId, Attempt: request.Attempt,
		}, lease.token)
	}
	if failure, ok := err.(*CallError); ok {
		return &CallError{"Resume", failure.status, hasEffect}
	}
	return err
}

// sendResume sends the request until it has an outcome.
func (c *Client) sendResume(ctx context.Context, t ticket, request *pb.ResumeRequest, deadline *time.Time) (
	_ *pb.ResumeResponse, firstSent time.Duration, hasEffect bool, _ error,
) {
	options := callOptions{method: "Resume", deadline: deadline}
	result, hasEffect, err := c.callWithTicket(ctx, t, options, func(ctx context.Context, conn *connection, option grpc.CallOption) (response, error) {
		if request.Attempt++; request.Attempt == 1 {
			firstSent = c.now()
		}
		return pb.NewTicketsClient(conn).Resume(ctx, request, option)
	})
	outcome, _ := result.(*pb.ResumeResponse)
	return outcome, firstSent, hasEffect, err
}

var ticketReasons = map[pb.EndedHow]TicketReason{
	pb.EndedHow_ENDED_HOW_SUPERSEDED: TicketUsed,
	pb.EndedHow_ENDED_HOW_RELEASED:   TicketReleased,
	pb.EndedHow_ENDED_HOW_EXPIRED:    TicketExpired,
	pb.EndedHow_ENDED_HOW_REVOKED:    TicketRevoked,
}

func ticketRefusal(resource string, how pb.EndedHow) error {
	return &TicketRefusedError{Resource: resource, Reason: cmp.Or(ticketReasons[how], TicketUnknown)}
}

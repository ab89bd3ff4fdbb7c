package fencepost

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const (
	holderRandomBytes = 5
	// A holder name has at most 55 characters, which leaves room for the name of the caller.
	maxHolderPrefix = 55 - len(":") - 2*holderRandomBytes
	// withdrawGrace is how long a failed or cancelled Hold waits for its withdrawal.
	withdrawGrace = 3 * time.Second
)

// errStartAgain means that a request has ended without a decision about the lock.
var errStartAgain = &CallError{"Acquire", status.New(codes.DeadlineExceeded,
	"each request or grant expired before the client could use it; the TTL may be too short for this network")}

func randomBytes(count int) []byte {
	data := make([]byte, count)
	rand.Read(data)
	return data
}

// newHolder returns a name for one hold. Two holds with the same name would supersede each other.
func (c *Client) newHolder() string {
	return c.holderPrefix + hex.EncodeToString(randomBytes(holderRandomBytes))
}

// campaign is acquire without a time limit.
func (c *Client) campaign(ctx context.Context, lease *Lease) error {
	for {
		err := c.acquire(ctx, lease, maxWait)
		switch code := status.Code(err); {
		case err == nil || errors.Is(err, context.Canceled):
			return err
		case errors.Is(err, ErrNotAcquired):
		case !isRetryable(err) && code != codes.Aborted && code != codes.ResourceExhausted:
			return err
		default:
			c.warn(err)
		}
		sleep(ctx, maxPause)
	}
}

// acquire gives the lease its token and starts its renewals, or withdraws its request. It runs
// within [Client.operate]. After a success, the caller must finish the lease.
func (c *Client) acquire(ctx context.Context, lease *Lease, wait time.Duration) error {
	waitEnd := time.Now().Add(wait)
	// The cluster allows for slow clocks, so its waits are 0.2 % longer.
	deadline := waitEnd.Add(wait/256 + c.timeout)
	var lastSent *pb.AcquireRequest
	for {
		request := &pb.AcquireRequest{
			Resource:  lease.resource,
			Holder:    lease.holder,
			TtlMs:     toMillis(lease.ttl),
			WaitMs:    toMillis(wait),
			RequestId: randomBytes(16),
		}
		err := c.request(ctx, lease, request, deadline)
		if err == nil {
			c.pending.Add(1) // until the release
			c.renewer.add(lease)
		}
		if err == nil || errors.Is(err, ErrNotAcquired) {
			return err
		}
		if request.Attempt > 0 {
			lastSent = request
		}
		if err != errStartAgain || time.Until(deadline) <= minPause {
			if lastSent != nil {
				c.withdraw(lastSent)
			}
			return err
		}
		sleep(ctx, minPause)
		wait = time.Until(waitEnd)
	}
}

// request sends one request id until it has an outcome.
func (c *Client) request(ctx context.Context, lease *Lease, request *pb.AcquireRequest, deadline time.Time) error {
	options := callOptions{method: "Acquire", deadline: deadline}
	if request.WaitMs > 0 {
		options.waits, options.timeout = true, urgentTimeout
	}
	var firstSent time.Duration
	result, err := c.call(ctx, options, func(ctx context.Context, n *node) (response, error) {
		if request.Attempt++; request.Attempt == 1 {
			request.AskedAt, firstSent = c.cluster.askedAt(), c.now()
		}
		return n.Acquire(ctx, request)
	})
	if status.Code(err) == codes.Aborted { // TOO_OLD. The header of an Inspect has a new asked_at.
		if _, err = c.inspect(ctx, lease.resource, deadline); err == nil {
			return errStartAgain
		}
	}
	if err != nil {
		return err
	}

	outcome := result.(*pb.AcquireResponse)
	switch granted, left := outcome.GetGranted(), outcome.GetLeft().GetHow(); {
	case granted != nil:
		lease.token, lease.issuer = granted.Token.GetValue(), outcome.Header.Issuer
		c.cluster.observeToken(lease.token)
		if granted.AfterWait || granted.Replayed || c.now()-firstSent >= lease.ttl/3 {
			return c.claim(ctx, lease, deadline)
		}
		lease.confirm(firstSent, granted.LeaseMs)
		return nil
	case outcome.GetHeld().GetHolder() != "":
		return fmt.Errorf("%w: %q is held by %q", ErrNotAcquired, lease.resource, outcome.GetHeld().Holder)
	case outcome.GetHeld() != nil || left == pb.LeftHow_LEFT_HOW_WAITED_OUT:
		return fmt.Errorf("%w: %q did not become free in time", ErrNotAcquired, lease.resource)
	case left == pb.LeftHow_LEFT_HOW_DETACHED:
		return errStartAgain
	case outcome.GetEnded() != nil:
		return endedBeforeUse(outcome.GetEnded())
	default:
		return &CallError{"Acquire", status.Newf(codes.Aborted, "the request ended without a grant (%v)", left)}
	}
}

// claim renews a grant whose lease began at an unknown time.
func (c *Client) claim(ctx context.Context, lease *Lease, deadline time.Time) error {
	outcomes, sent, err := c.renew(ctx, callOptions{deadline: deadline, timeout: urgentTimeout}, []*Lease{lease})
	if err != nil {
		return err
	}
	renewed := outcomes[0].GetRenewed()
	if renewed == nil {
		return endedBeforeUse(outcomes[0].GetEnded())
	}
	if lease.confirm(sent, renewed.LeaseMs); c.now() >= lease.deadline {
		return errStartAgain
	}
	return nil
}

func endedBeforeUse(ended *pb.Ended) error {
	if ended.GetHow() == pb.EndedHow_ENDED_HOW_EXPIRED {
		return errStartAgain
	}
	return &CallError{"Acquire", status.New(codes.Aborted, endReason(ended).Error())}
}

// withdraw takes a request out of the queue, or releases its grant. During an outage it continues
// in the background, so that the caller is not delayed by another timeout. If it fails, the cluster
// drops the waiter and the lease expires.
func (c *Client) withdraw(sent *pb.AcquireRequest) {
	request := &pb.WithdrawRequest{
		Resource:  sent.Resource,
		Holder:    sent.Holder,
		RequestId: sent.RequestId,
		Attempt:   sent.Attempt,
		AskedAt:   sent.AskedAt,
	}
	running, done := context.WithCancel(context.Background())
	c.pending.Go(func() {
		defer done()
		options := callOptions{method: "Withdraw", deadline: time.Now().Add(c.timeout)}
		result, _ := c.call(running, options, func(ctx context.Context, n *node) (response, error) {
			return n.Withdraw(ctx, request)
		})
		if outcome, _ := result.(*pb.WithdrawResponse); outcome.GetGranted() != nil {
			c.release(sent.Resource, sent.Holder, outcome.GetGranted().Token.GetValue())
		}
	})
	sleep(running, withdrawGrace)
}

// release returns nil if the call fails. The lease then expires.
func (c *Client) release(resource, holder string, token uint64) *pb.ReleaseResponse {
	options := callOptions{method: "Release", deadline: time.Now().Add(c.timeout)}
	result, _ := c.call(context.Background(), options, func(ctx context.Context, n *node) (response, error) {
		return n.Release(ctx, &pb.ReleaseRequest{Resource: resource, Holder: holder, Token: token})
	})
	outcome, _ := result.(*pb.ReleaseResponse)
	return outcome
}

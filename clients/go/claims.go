package fencepost

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const (
	// maxSingleClaims is how many claims may be in progress before further ones share a call.
	maxSingleClaims = 32
	// claimGatherTime is how long a batch waits for more claims.
	claimGatherTime = 10 * time.Millisecond
	// claimBatchTime is how long a batch is retried, which is as long as the cluster keeps an unclaimed grant.
	claimBatchTime = 2 * time.Second
)

// claims sends the first renewals of grants. When thousands of waiters are granted at once, a call for each would
// take longer than their grants last, and regular renewals would queue behind those calls.
type claims struct {
	client *Client
	single atomic.Int64 // how many calls with one claim are in progress

	mu   sync.Mutex
	open *claimBatch // takes further claims, or nil
}

type claimBatch struct {
	leases []*Lease
	done   chan struct{}

	// These are set before done is closed.
	outcomes []*pb.RenewOutcome // nil after a failure
	sent     time.Duration
}

// send returns the outcome of a claim, and when its acknowledged attempt was sent. If a batch fails, each
// claim continues alone, so that it gets the deadline and the error of its hold.
func (c *claims) send(ctx context.Context, lease *Lease, options callOptions) (_ *pb.RenewOutcome, sent time.Duration, _ error) {
	options.timeout, options.lane = urgentTimeout, laneImmediate
	if c.single.Add(1) > maxSingleClaims {
		c.single.Add(-1)
		if batch, i := c.join(lease); await(ctx, batch.done, options.timeLeft()) && batch.outcomes != nil {
			return batch.outcomes[i], batch.sent, nil
		}
		c.single.Add(1)
	}
	defer c.single.Add(-1)
	outcomes, sent, err := c.client.renew(ctx, options, func() []*Lease { return []*Lease{lease} })
	if err != nil {
		return nil, 0, err
	}
	return outcomes[0], sent, nil
}

// join returns the batch of a claim, and its index there. The batch has a copy, because it may outlive the request.
func (c *claims) join(lease *Lease) (*claimBatch, int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil || len(c.open.leases) == maxRenewItems {
		batch := &claimBatch{done: make(chan struct{})}
		c.open = batch
		time.AfterFunc(claimGatherTime, func() { c.sendBatch(batch) })
	}
	c.open.leases = append(c.open.leases, &Lease{resource: lease.resource, holder: lease.holder, token: lease.token})
	return c.open, len(c.open.leases) - 1
}

func (c *claims) sendBatch(batch *claimBatch) {
	defer close(batch.done)
	c.mu.Lock()
	if c.open == batch {
		c.open = nil
	}
	c.mu.Unlock()
	options := callOptions{deadline: deadlineIn(claimBatchTime), timeout: urgentTimeout, lane: laneImmediate}
	batch.outcomes, batch.sent, _ = c.client.renew(c.client.open, options, func() []*Lease { return batch.leases })
}

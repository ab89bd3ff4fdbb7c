package fencepost

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const (
	maxRenewItems = 400 // the limit of the protocol
	// clockInterval limits how late a suspend is noticed: Go's timers stop during one.
	clockInterval = 100 * time.Millisecond
	never         = time.Duration(math.MaxInt64)
)

// A renewer watches all leases of a client with one timer, and renews them in batches. Calls run in
// separate goroutines, so that none delays the notice of a loss.
type renewer struct {
	client *Client
	stalls stallMeter

	mu     sync.Mutex
	leases map[*Lease]bool   // all that are not released; true during a renewal
	newest map[string]*Lease // among these, by resource
	timer  *time.Timer       // nil until it is needed
	wakeAt time.Duration
}

func (r *renewer) add(lease *Lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leases[lease], r.newest[lease.resource] = false, lease
	r.wakeLocked(lease.renewAt)
}

func (r *renewer) remove(lease *Lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.leases, lease)
	if r.newest[lease.resource] == lease {
		delete(r.newest, lease.resource)
	}
}

// holdOf returns the hold with a live lease of the resource, or nil.
func (r *renewer) holdOf(resource string) *hold {
	r.mu.Lock()
	defer r.mu.Unlock()
	if lease := r.newest[resource]; lease != nil && lease.Check() == nil {
		return lease.owner
	}
	return nil
}

func (r *renewer) loseAll(reason LossReason, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for lease := range r.leases {
		lease.lose(reason, cause)
	}
}

func (r *renewer) all() []*Lease {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.leases))
}

func (r *renewer) wake(at time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeLocked(at)
}

// wakeLocked makes sure that a scan runs at that time or earlier.
func (r *renewer) wakeLocked(at time.Duration) {
	if at >= r.wakeAt {
		return
	}
	now := r.client.now()
	at = min(at, now+clockInterval)
	r.stalls.expect(now, at)
	switch r.wakeAt = at; {
	case at <= now:
		go r.scan() // In a bubble of testing/synctest, a timer that is already due can crash the race detector.
	case r.timer == nil:
		r.timer = time.AfterFunc(at-now, r.scan)
	default:
		r.timer.Reset(at - now)
	}
}

// scan ends the leases that are past their deadline, gives notice of those that run out, and starts the renewals that are due.
func (r *renewer) scan() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, wakeAt := r.client.now(), never
	// Leases with the same attempt timeout share a call, and those that are nearly due join it.
	batches, due := map[time.Duration][]*Lease{}, map[time.Duration]bool{}
	for lease, renewing := range r.leases {
		renewAt, deadline, live := lease.schedule(now)
		if wakeAt = min(wakeAt, deadline); renewing || !live {
			continue
		}
		timeout := min(attemptTimeout, lease.ttl/6)
		if renewAt <= now+lease.ttl/20 {
			batches[timeout] = append(batches[timeout], lease)
		}
		if renewAt <= now {
			due[timeout] = true
		} else {
			wakeAt = min(wakeAt, renewAt)
		}
	}
	for timeout := range due {
		for batch := range slices.Chunk(batches[timeout], maxRenewItems) {
			for _, lease := range batch {
				r.leases[lease] = true
			}
			go r.renew(batch, timeout)
		}
	}
	if r.wakeAt = never; wakeAt != never {
		r.wakeLocked(wakeAt)
		r.client.router.members.poll() // With a long TTL, calls are too rare for this.
	} else {
		r.stalls.expect(now, never)
	}
}

// renew makes one call for a batch. If that fails, the next scan starts another for the leases that
// are still live.
func (r *renewer) renew(batch []*Lease, timeout time.Duration) {
	c := r.client
	options := callOptions{
		deadline: deadlineIn(min(batch[0].ttl, 2*maxAttemptTimeout)),
		timeout:  timeout,
		lane:     laneRenewal,
		retry: func(err error) bool {
			for _, lease := range batch {
				lease.recordFailure(err)
			}
			return !isDeniedInPart(err, batch) && slices.ContainsFunc(batch, (*Lease).isRenewable)
		},
	}
	outcomes, sent, err := c.renew(c.router.open, options, func() []*Lease {
		// A renewal of a lease that has ended would keep its resource locked.
		batch = slices.DeleteFunc(batch, func(l *Lease) bool { return !l.isRenewable() })
		return batch
	})
	if isDeniedInPart(err, batch) {
		go r.renew(batch[:len(batch)/2], timeout)
		go r.renew(batch[len(batch)/2:], timeout)
		return
	}
	for i, outcome := range outcomes {
		batch[i].applyRenewal(sent, outcome)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, lease := range batch {
		if r.leases[lease] {
			r.leases[lease] = false
		}
	}
	r.wakeLocked(c.now())
}

// isDeniedInPart reports whether a withdrawn permission for one resource may have failed the others.
func isDeniedInPart(err error, batch []*Lease) bool {
	return len(batch) > 1 && status.Code(err) == codes.PermissionDenied
}

// renew asks for the leases before each attempt. It returns one outcome for each lease of the
// acknowledged attempt, and when that was sent.
func (c *Client) renew(ctx context.Context, options callOptions, leases func() []*Lease) (_ []*pb.RenewOutcome, sent time.Duration, _ error) {
	options.method, options.followsAcquire = "Renew", true
	result, err := c.call(ctx, options, func(ctx context.Context, conn *connection) (response, error) {
		request := &pb.RenewRequest{}
		for _, lease := range leases() {
			// No TTL: a delayed copy of a renewal must not change the lease.
			request.Items = append(request.Items, &pb.RenewItem{Resource: lease.resource, Holder: lease.holder, Token: lease.token})
		}
		if len(request.Items) == 0 {
			return nil, ErrLost
		}
		sent = c.now()
		result, err := conn.Renew(ctx, request)
		if err == nil && len(result.Outcomes) != len(request.Items) {
			err = status.Errorf(codes.Internal, "the response has %d outcomes for %d leases", len(result.Outcomes), len(request.Items))
		}
		return result, err
	})
	if err != nil {
		return nil, 0, err
	}
	return result.(*pb.RenewResponse).Outcomes, sent, nil
}

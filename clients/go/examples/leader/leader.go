package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
)

// pause comes before the next campaign, so that a refusal that repeats causes no busy loop.
const pause = time.Second

// A Candidate is elected as the leader, and works on under its guard while it cannot reach the cluster.
type Candidate struct {
	Client   *fencepost.Client
	Resource string
	TTL      time.Duration
	// Limit is how long the work continues after a lease was not renewed in time, unless a new term begins.
	Limit time.Duration
	// RaiseMark commits an empty fenced transaction. It can run at the same time as the work.
	RaiseMark func(context.Context, guard.Fence) error
}

// A Leadership belongs to one call of the work, which can span several terms. It is safe for concurrent use.
type Leadership struct {
	first  *fencepost.Lease
	newest atomic.Pointer[fencepost.Lease]

	stop              context.CancelCauseFunc
	elected, returned chan struct{}
	countdown         *time.Timer
}

// Sequencers returns the token of the first term, which makes the leadership a [guard.Fence].
func (l *Leadership) Sequencers() []guard.Sequencer { return l.first.Sequencers() }

// IsLive reports whether this process has a live lease, and no other leader has worked since its first term.
func (l *Leadership) IsLive() bool { return l.newest.Load().Check() == nil }

// Lead runs work whenever this process is the leader. The context of work ends when it must stop.
//
// After a lost lock or a refusal by the guard, Lead campaigns again, and calls work anew. Otherwise it
// returns: the result of work, an error of RaiseMark, a permanent error of the campaign, or the cause of
// ctx. In each case, it releases the lock once work has returned.
func (c Candidate) Lead(ctx context.Context, work func(context.Context, *Leadership) error) error {
	for {
		err := c.run(ctx, work)
		var stale *guard.StaleError
		if !errors.As(err, &stale) && !errors.Is(err, fencepost.ErrLost) {
			return err
		}
		slog.Warn("no longer the leader", "resource", c.Resource, "error", err)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// run waits for a first term, and calls work once.
func (c Candidate) run(ctx context.Context, work func(context.Context, *Leadership) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	l := &Leadership{stop: stop, elected: make(chan struct{}), returned: make(chan struct{})}
	resigned := make(chan struct{})
	go func() {
		defer close(resigned)
		stop(c.campaign(ctx, l))
	}()
	defer func() {
		stop(nil)
		close(l.returned)
		<-resigned
	}()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-l.elected:
		err := work(ctx, l)
		return cmp.Or(context.Cause(ctx), err) // Drivers have many errors for a cancelled call.
	}
}

// campaign serves one term after another, as long as they end only for lack of a renewal.
func (c Candidate) campaign(ctx context.Context, l *Leadership) error {
	for {
		err := c.Client.Lead(ctx, c.Resource, func(term context.Context, lease *fencepost.Lease) error {
			return c.serveTerm(term, lease, l)
		}, fencepost.WithTTL(c.TTL))
		if !isNotRenewed(err) {
			return err
		}
	}
}

func (c Candidate) serveTerm(term context.Context, lease *fencepost.Lease, l *Leadership) error {
	// In the first term, this shuts the previous leader out. In a later one, it fails if another leader came between.
	if err := c.RaiseMark(term, cmp.Or(l.first, lease)); err != nil {
		return err
	}
	// If the mark was raised only after the lease, a newer leader may have missed it, and trusts its cache.
	if err := lease.Check(); err != nil {
		return err
	}
	l.newest.Store(lease)
	if l.first == nil {
		l.first = lease
		close(l.elected)
	} else {
		l.countdown.Stop()
	}

	<-term.Done()
	if loss := lease.Check(); isNotRenewed(loss) {
		l.countdown = time.AfterFunc(c.Limit, func() { l.stop(loss) })
		return loss
	}
	l.stop(context.Cause(term))
	<-l.returned // At a shutdown, the lock stays until the work has returned.
	return nil
}

func isNotRenewed(err error) bool {
	var loss *fencepost.LostError
	return errors.As(err, &loss) && loss.Reason == fencepost.LossNotRenewed
}

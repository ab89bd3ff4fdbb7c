package fencepost

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxAttempts is how many attempts of one call limit may be in progress. That fills the batches of
	// a node, which still answers a renewal behind them in time.
	maxAttempts = 128
	// queueingTime is how long a call that stays open counts as in progress. A node does not
	// acknowledge a waiter, and thousands at once would also delay renewals.
	queueingTime = 100 * time.Millisecond
)

// A callLimit keeps a burst of calls in the client, in order, where it delays no renewal.
type callLimit struct {
	permits    chan struct{}
	epoch      time.Time
	progressAt atomic.Int64 // when the cluster last accepted an attempt, since epoch
}

func newCallLimit() *callLimit {
	return &callLimit{permits: make(chan struct{}, maxAttempts), epoch: time.Now()}
}

// enter waits for a permit. It postpones the deadline, if there is one, for as long as the attempts
// ahead make progress.
func (l *callLimit) enter(ctx context.Context, deadline *time.Time) error {
	select {
	case l.permits <- struct{}{}:
		return nil
	default:
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	entered := time.Since(l.epoch)
	excused := func() time.Duration { return max(time.Duration(l.progressAt.Load())-entered, 0) }
	if deadline != nil {
		// A timer in the select below would cost this call its position each time it fires.
		original := *deadline
		var check func()
		check = func() {
			if rest := time.Until(original.Add(excused())); rest > 0 && ctx.Err() == nil {
				time.AfterFunc(min(rest, time.Second), check)
			} else {
				cancel()
			}
		}
		check()
		defer func() { *deadline = original.Add(excused()) }()
	}
	select {
	case l.permits <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errNoAnswer
	}
}

func (l *callLimit) leave(succeeded bool) {
	if succeeded {
		l.progressAt.Store(int64(time.Since(l.epoch)))
	}
	<-l.permits
}

// leaveSoon returns a function like leave, which runs by itself after queueingTime.
func (l *callLimit) leaveSoon() func(succeeded bool) {
	var once sync.Once
	timer := time.AfterFunc(queueingTime, func() { once.Do(func() { l.leave(true) }) })
	return func(succeeded bool) {
		timer.Stop()
		once.Do(func() { l.leave(succeeded) })
	}
}

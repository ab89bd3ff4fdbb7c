package fencepost

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file turns the results of attempts into signals for the window.
//
// A call can be slow because it waits in a node's queue, or because disks or links are slow. The first needs
// a smaller window, and the second a large one. Status tells them apart: it needs no disk, so only a node
// that is short of CPU time answers it more slowly than the fastest call on the connection.
//
// All times in this file count from the router's epoch.

const (
	// A call that takes no longer than promptCall has met no queue that matters.
	promptCall = 250 * time.Millisecond
	// lateCall leaves time for a claim, and for the probes of a waiter.
	lateCall = 500 * time.Millisecond
	// maxIdleDelay is the queueing delay above which a node counts as congested. Less may be jitter.
	maxIdleDelay = 100 * time.Millisecond
	// delayRefresh is the age at which a slow call measures the delay again. It is valid for twice as long.
	delayRefresh = 2 * time.Second
	// fastestMemory lets a connection notice that its link has become slower.
	fastestMemory = time.Minute
)

// A delayMeter estimates the queueing delay of a connection's node, as TCP Vegas does: the duration of the
// latest Status, minus that of the fastest call.
type delayMeter struct {
	isMeasuring atomic.Bool

	mu                 sync.Mutex
	fastest, fastestAt time.Duration
	hasFastest         bool
	latest             *delaySample // nil before the first Status
}

type delaySample struct {
	sentAt, endedAt, delay time.Duration
	isCongested, isLeader  bool
}

func (m *delayMeter) noteCall(sentAt, now time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noteCallLocked(sentAt, now)
}

func (m *delayMeter) noteCallLocked(sentAt, now time.Duration) {
	if took := now - sentAt; !m.hasFastest || took <= m.fastest || now-m.fastestAt >= fastestMemory {
		m.fastest, m.fastestAt, m.hasFastest = took, now, true
	}
}

func (m *delayMeter) noteStatus(sentAt, now time.Duration, isLeader bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noteCallLocked(sentAt, now)
	delay := now - sentAt - m.fastest
	m.latest = &delaySample{sentAt, now, delay, delay > maxIdleDelay+m.fastest/4, isLeader} // A long link also has more jitter.
}

// sample returns the latest one, or nil if there is no valid one.
func (m *delayMeter) sample(now time.Duration) *delaySample {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil || now-m.latest.endedAt >= 2*delayRefresh {
		return nil
	}
	return m.latest
}

// timeout returns the least that an attempt should get at a node that has lately answered after a long queue.
func (m *delayMeter) timeout(now time.Duration) time.Duration {
	if sample := m.sample(now); sample != nil && sample.isCongested {
		return min(slowFactor*sample.delay, maxSlowTimeout)
	}
	return 0
}

// measureDelay calls Status in the background, unless it already does. Its failure means nothing: the
// other calls notice a dead node.
func (conn *connection) measureDelay() {
	if conn.delay.isMeasuring.Swap(true) {
		return
	}
	go func() {
		defer conn.delay.isMeasuring.Store(false)
		ctx, cancel := context.WithTimeout(conn.router.open, maxSlowTimeout)
		defer cancel()
		if _, err := conn.status(ctx); err != nil {
			sleep(ctx, probeInterval)
		}
	}()
}

// signalOfDuration judges an attempt that the node has completed, or accepted, just now.
func (conn *connection) signalOfDuration(sentAt time.Duration, w *window) signal {
	now := conn.router.now()
	took := now - sentAt
	if took <= promptCall {
		return signalPrompt
	}
	if !w.isInUse() {
		return signalDelayed // Its size makes no difference, so no Status is needed.
	}
	_, newestUrgent := conn.progress.newest()
	if wasPassed := newestUrgent > now-took/4; !wasPassed {
		sample := conn.delay.sample(now)
		if sample == nil || now-sample.endedAt >= delayRefresh {
			conn.measureDelay()
		}
		if sample == nil {
			return signalDelayed
		} else if !sample.isCongested {
			return signalPrompt
		}
	}
	if took > lateCall {
		return signalLate
	}
	return signalDelayed
}

// signalOfFailure judges an attempt that has failed after a time.
func signalOfFailure(err error, took time.Duration) signal {
	switch code := status.Code(err); {
	case isOverloaded(err):
		return signalOverloaded
	case code == codes.DeadlineExceeded && took >= attemptTimeout: // Slow disks suffice for a shorter timeout.
		return signalTimeout
	case code == codes.DeadlineExceeded, code == codes.Unavailable && !isRecall(err):
		return signalFailure
	}
	return signalNone
}

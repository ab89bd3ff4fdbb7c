package fencepost

import (
	"sync/atomic"
	"time"
)

// A client that takes a slow node for a dead one adds to its load: followers must forward its calls,
// and each new connection costs a handshake. A node is only slow while it completes calls, that is,
// returns responses that need the leader. Pings, probes and watches prove nothing, because a node
// that is cut off from its cluster answers them too.
//
// All times in this file count from the router's epoch.

const (
	// completionWindow is how long a completed call excuses timeouts.
	completionWindow = 500 * time.Millisecond
	// slowCall is the duration above which a completed call excuses timeouts beyond that window.
	slowCall = 250 * time.Millisecond
	// paceMemory is how long the duration of one attempt sets the timeout of the next.
	paceMemory     = 10 * time.Second
	paceFactor     = 4
	maxSlowTimeout = 5 * time.Second
	// balancerMemory is how long a connection counts as one to a load balancer.
	balancerMemory = time.Minute
)

// lastCompletion is when a connection or a stream has last completed a call.
type lastCompletion struct{ at, slowUntil atomic.Int64 }

func (c *lastCompletion) mark(now time.Duration) { c.at.Store(int64(now)) }

// noteDuration records how long a completed call without a wait took. It never shortens an excuse.
func (c *lastCompletion) noteDuration(took, now time.Duration) {
	for until := int64(now + min(paceFactor*took, maxSlowTimeout)); took > slowCall; {
		if old := c.slowUntil.Load(); old >= until || c.slowUntil.CompareAndSwap(old, until) {
			return
		}
	}
}

// excusesCall also counts a slow call, because a node that is short of CPU time sends its responses in
// clumps that are seconds apart. It does not for a waiter, whose timeout is that of a probe.
func (c *lastCompletion) excusesCall(after, now time.Duration, waits bool) bool {
	return c.excuses(after, now) || !waits && now < time.Duration(c.slowUntil.Load())
}

// excuses reports whether a call was completed recently, and after a time. For a timeout, that is the
// start of its attempt: a short lease cannot wait at a node that has failed within the window.
func (c *lastCompletion) excuses(after, now time.Duration) bool {
	return time.Duration(c.at.Load()) > max(after, now-completionWindow)
}

// responders notices that different nodes answer on one connection, as they do behind a load balancer.
type responders struct {
	lastID    atomic.Uint64
	changedAt recent
}

func (r *responders) note(nodeID uint64) {
	if last := r.lastID.Load(); last != nodeID {
		if r.lastID.Store(nodeID); last != 0 {
			r.changedAt.mark()
		}
	}
}

func (r *responders) areSeveral() bool { return r.changedAt.within(balancerMemory) }

// A pace is how long a node took for its latest attempt of new work without a wait.
type pace struct{ took, endedAt atomic.Int64 }

func (p *pace) record(took, now time.Duration) {
	p.took.Store(int64(took))
	p.endedAt.Store(int64(now))
}

// timeout returns the least that the next attempt of new work should get.
func (p *pace) timeout(now time.Duration) time.Duration {
	if now-time.Duration(p.endedAt.Load()) >= paceMemory {
		return 0
	}
	return min(paceFactor*time.Duration(p.took.Load()), maxSlowTimeout)
}

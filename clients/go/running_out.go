package fencepost

import (
	"sync"
	"time"
)

// Remaining returns the time until the lease counts as lost unless it is renewed, or until its maximum
// hold. It reads the clock and makes no call. It is 0 once the lease has ended. In a [Group], it is the
// smallest time of all leases.
func (l *Lease) Remaining() time.Duration { return l.owner.remaining() }

// RunningOut returns a channel that is closed when [Lease.Remaining] falls to notice, so that work which
// no guard protects has time to stop. This is no loss: renewals continue. The channel is also closed
// when the lease ends in any way.
//
// A notice that a healthy lease would give is an [InvalidError]. The limit is a little below the two thirds
// of the TTL that are left at each renewal. Half of the TTL is always valid.
//
// There is nothing to cancel. Calls with the same notice share a channel until it is closed, so a long job
// can make one for each step.
func (l *Lease) RunningOut(notice time.Duration) (<-chan struct{}, error) {
	renewal := min(l.ttl/12, attemptTimeout)
	if limit := (l.ttl*2/3 - l.margin() - renewal).Truncate(time.Millisecond); notice < 0 || notice > limit {
		return nil, invalid("notice", "must be 0 to %v with a TTL of %v, not %v; for a longer notice, raise the TTL", limit, l.ttl, notice)
	}
	runningOut := l.owner.notices.add(notice)
	l.owner.reschedule()
	return runningOut, nil
}

// Remaining is [Lease.Remaining].
func (g *Group) Remaining() time.Duration { return g.leases[0].Remaining() }

// RunningOut is [Lease.RunningOut].
func (g *Group) RunningOut(notice time.Duration) (<-chan struct{}, error) {
	return g.leases[0].RunningOut(notice)
}

func (h *hold) remaining() time.Duration {
	least := never
	for _, lease := range h.leases {
		least = min(least, lease.ownRemaining())
	}
	return least
}

func (l *Lease) ownRemaining() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.client.now()
	if l.checkLocked(now) != nil {
		return 0
	}
	return min(l.deadline, l.loseAt) - now
}

// reschedule follows a new notice or a new maximum. It gives the notices that are due, and sets the
// timer for the next one, or for the end of the leases.
func (h *hold) reschedule() {
	now, left := h.client.now(), h.remaining()
	h.client.renewer.wake(now + left - h.notices.give(left))
}

// notices has the open channels of [Lease.RunningOut] for all leases of a hold.
type notices struct {
	mu      sync.Mutex
	pending map[time.Duration]chan struct{}
}

func (n *notices) add(notice time.Duration) <-chan struct{} {
	notice = fromMillis(toMillis(notice)) // Notices that a job computes would otherwise all differ.
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pending == nil {
		n.pending = map[time.Duration]chan struct{}{}
	}
	if n.pending[notice] == nil {
		n.pending[notice] = make(chan struct{})
	}
	return n.pending[notice]
}

// give closes the channels that are due with this much time left. It returns the longest other notice, or 0.
func (n *notices) give(left time.Duration) (longest time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for notice, channel := range n.pending {
		if left <= notice {
			close(channel)
			delete(n.pending, notice)
		} else {
			longest = max(longest, notice)
		}
	}
	return longest
}

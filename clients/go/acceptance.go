package fencepost

import (
	"slices"
	"sync"
	"time"
)

const (
	// acceptInterval is how often a connection looks at its unanswered requests. Most responses come sooner.
	acceptInterval = 40 * time.Millisecond
	// maxAcceptTime is how long such a request counts at most.
	maxAcceptTime = 2 * time.Second
)

// unansweredRequests has the permits of requests that may get no response for long: waiters, and those whose
// callers have left. They count in the window until the node has accepted them, which no node acknowledges.
// But a node starts new work in order. So it has accepted a request once it completes new work that was sent
// later, or answers a later Status without a queueing delay.
type unansweredRequests struct {
	mu       sync.Mutex
	requests []unansweredRequest // a check is scheduled unless it is empty
}

type unansweredRequest struct {
	permit *permit
	sentAt time.Duration // since the router's epoch
}

func (conn *connection) leaveWhenAccepted(p *permit, sentAt time.Duration) {
	u := &conn.unanswered
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.requests = append(u.requests, unansweredRequest{p, sentAt}); len(u.requests) == 1 {
		time.AfterFunc(acceptInterval, conn.checkAcceptance)
	}
}

func (conn *connection) checkAcceptance() {
	u, now := &conn.unanswered, conn.router.now()
	sample := conn.delay.sample(now)
	newestWork, _ := conn.progress.newest()
	isIdle := sample != nil && !sample.isCongested
	u.mu.Lock()
	defer u.mu.Unlock()
	u.requests = slices.DeleteFunc(u.requests, func(r unansweredRequest) bool {
		switch {
		case r.permit.hasLeft.Load():
		case isIdle && sample.sentAt > r.sentAt, newestWork > r.sentAt:
			r.permit.leave(conn.signalOfDuration(r.sentAt, r.permit.window), nil)
		case now-r.sentAt < maxAcceptTime:
		case sample != nil && sample.sentAt > r.sentAt: // The node answers, so the calls behind keep their time.
			r.permit.leave(signalDelayed, nil)
		default:
			r.permit.leave(signalNone, nil)
		}
		return r.permit.hasLeft.Load()
	})
	if len(u.requests) == 0 {
		return
	}
	// Without a queue in the window, the probes of the waiters suffice. A congested node gets no more than those.
	oldest, isDue := u.requests[0], sample == nil || isIdle || now-sample.endedAt >= probeInterval
	if isDue && now-oldest.sentAt >= acceptInterval && oldest.permit.window.hasQueue() {
		conn.measureDelay()
	}
	time.AfterFunc(acceptInterval, conn.checkAcceptance)
}

package fencepost

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// This file asks a node about requests that have no response: waiters, and attempts that have timed out.
// All its times count from the router's epoch.

const (
	// acceptInterval is how often a connection may ask about its waiters. Most responses come sooner.
	acceptInterval = 10 * time.Millisecond
	// slowAcceptInterval is for a node that is congested, or cannot accept them.
	slowAcceptInterval = 200 * time.Millisecond
	// backlogAcceptTime is how long a request keeps its permit at a node with a backlog, and maxAcceptTime at any node.
	backlogAcceptTime = 500 * time.Millisecond
	maxAcceptTime     = 2 * time.Second
)

// congestion has what the node on a connection has last said about itself, and the requests that it has not accepted.
type congestion struct {
	isCongested, isLeader atomic.Bool
	isAsking              atomic.Bool

	mu         sync.Mutex
	unaccepted []unacceptedRequest
	isChecking bool          // a call of checkAcceptance is scheduled
	askAt      time.Duration // the earliest time to ask about them
}

type unacceptedRequest struct {
	permit *permit
	sentAt time.Duration
}

func (conn *connection) noteHeader(header *pb.ResponseHeader) {
	conn.responders.note(header.GetNodeId())
	conn.congestion.isCongested.Store(header.GetCongested())
	conn.congestion.isLeader.Store(isFromLeader(header))
}

func isFromLeader(header *pb.ResponseHeader) bool {
	return header.GetNodeId() != 0 && header.GetNodeId() == header.GetLeader().GetNodeId()
}

// awaitAcceptance lets a waiter, or a request whose caller has left, keep its permit until the node has begun to process it.
func (conn *connection) awaitAcceptance(p *permit, sentAt time.Duration) {
	c := &conn.congestion
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unaccepted = append(c.unaccepted, unacceptedRequest{p, sentAt}); !c.isChecking {
		c.isChecking = true
		time.AfterFunc(acceptInterval, conn.checkAcceptance)
	}
}

// checkAcceptance asks the node while other calls need the permits. Otherwise the probes of the waiters suffice.
func (conn *connection) checkAcceptance() {
	c, now := &conn.congestion, conn.router.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unaccepted = slices.DeleteFunc(c.unaccepted, func(r unacceptedRequest) bool {
		if now-r.sentAt >= maxAcceptTime {
			r.permit.free()
		}
		return r.permit.hasLeft.Load()
	})
	if c.isChecking = len(c.unaccepted) > 0; !c.isChecking {
		return
	}
	if oldest := c.unaccepted[0]; now >= max(c.askAt, oldest.sentAt+acceptInterval) && oldest.permit.window.hasQueue() {
		conn.ask(func(*pb.StatusResponse) {})
	}
	time.AfterFunc(acceptInterval, conn.checkAcceptance)
}

// noteStatus frees the permits of the requests that were sent before a Status, if the node has accepted them.
func (conn *connection) noteStatus(sentAt time.Duration, state *pb.StatusResponse) {
	conn.noteHeader(state.Header)
	c, now := &conn.congestion, conn.router.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.askAt = now; !state.InTouch || state.Header.GetCongested() {
		c.askAt += slowAcceptInterval
	}
	for _, r := range c.unaccepted {
		switch {
		case !state.InTouch, r.sentAt >= sentAt, state.Backlog > 0 && now-r.sentAt < backlogAcceptTime:
		case r.permit.lane == laneImmediate: // A waiter that returns again and again is no progress.
			r.permit.free()
		default:
			r.permit.complete(now-r.sentAt, state.Header.GetCongested())
		}
	}
}

// ask calls Status in the background, unless it already does. Its failure means nothing: the other calls notice
// a dead node.
func (conn *connection) ask(onAnswer func(*pb.StatusResponse)) {
	if conn.congestion.isAsking.Swap(true) {
		return
	}
	go func() {
		defer conn.congestion.isAsking.Store(false)
		ctx, cancel := context.WithTimeout(conn.router.open, maxSlowTimeout)
		defer cancel()
		if state, err := conn.status(ctx); err == nil {
			onAnswer(state)
		} else {
			sleep(ctx, probeInterval)
		}
	}()
}

// askWhetherSlow takes back the effects of a timeout if the node turns out to work.
func (a *attempts) askWhetherSlow(n *node) {
	r, sentAt, waits, window := a.client.router, a.sentAt, a.options.waits, a.client.window
	timedOutAt := r.now()
	n.currentConnection().ask(func(state *pb.StatusResponse) {
		if !state.InTouch {
			return
		}
		if !waits { // Calls take turns in a small window, so their own timeouts would hardly grow.
			r.latency.note(timedOutAt-sentAt, r.now())
		}
		if state.Header.GetCongested() || r.now()-timedOutAt >= urgentTimeout {
			n.failedAt.Store(nil) // Calls through its followers would make a busy leader slower.
		} else {
			window.open() // It has CPU time to spare, so commits are slow, and need a large window.
		}
	})
}

package fencepost

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A timeout detects a dead node, not a long queue. A client that takes a slow node for a dead one adds to
// its load: the node executes each copy of a request, followers must forward calls, and each new connection
// costs a handshake. A node makes progress while it completes calls, that is, returns responses that need
// the leader. Pings, probes and watches prove nothing, because a node that is cut off from its cluster
// answers them too.
//
// All times in this file count from the router's epoch.

const (
	// completionWindow is how long a completed call shows that its node is alive.
	completionWindow = 500 * time.Millisecond
	// latencyMemory is how long the duration of one call sets the timeout of the next.
	latencyMemory = 10 * time.Second
	// maxUrgentTimeout is the longest silence that a slow node gets for an urgent call. Others wait for the lock.
	maxUrgentTimeout = 2 * time.Second
	// maxProbeTimeout leaves a waiter time to reconnect within 1.5 s, with the pause before its probe.
	maxProbeTimeout = 900 * time.Millisecond
	// maxSlowTimeout is how long the progress of a node can extend an attempt.
	maxSlowTimeout = 5 * time.Second
	// balancerMemory is how long a connection counts as one to a load balancer.
	balancerMemory = time.Minute
)

var errStalled = status.Error(codes.DeadlineExceeded, "the node did not answer in time")

// progress records the calls that a connection or a stream has completed.
type progress struct {
	mu          sync.Mutex
	completedAt time.Duration // 0 before the first
	newest      time.Duration // when the newest completed call was sent
}

func (p *progress) note(sentAt, now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.completedAt, p.newest = now, max(p.newest, sentAt)
}

// isCompleting reports whether a call was completed recently, and after a time. For a timeout, that is the
// start of its attempt: a short lease cannot wait at a node that has failed within the window.
func (p *progress) isCompleting(after, now time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.completedAt > max(after, now-completionWindow)
}

// A timing has the times of an attempt whose timer the completions of other calls restart.
type timing struct {
	sentAt   time.Duration
	timeout  time.Duration // how long the node may complete no call
	limit    time.Duration // how long the attempt may last in all
	isUrgent bool
}

// expiry returns when an attempt times out unless the node completes another call. Each completion restarts
// its timer, as an acknowledgment restarts the retransmission timer of TCP.
func (p *progress) expiry(t timing) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(max(t.sentAt, p.completedAt)+t.timeout, t.sentAt+t.limit)
}

// isStuck reports whether calls that were sent well after an attempt have overtaken it, which RACK takes for
// a loss in TCP. Behind a load balancer, its node may then be dead. A claim or a release cannot wait until a
// load balancer has been noticed.
func (conn *connection) isStuck(t timing) bool {
	p := &conn.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.newest > t.sentAt+t.timeout/2 && (t.isUrgent || conn.responders.areSeveral())
}

// announcedDeadline gives the node a deadline. Unlike [context.WithDeadline], it costs no second timer.
type announcedDeadline struct {
	context.Context
	at time.Time
}

func (d announcedDeadline) Deadline() (time.Time, bool) { return d.at, true }

// sendWhileAlive makes an attempt whose timeout follows the progress of the node. Until then, the request
// is only queued, and a copy would join the same queue.
func (conn *connection) sendWhileAlive(ctx context.Context, t timing, send sendFunc) (response, error) {
	r := conn.router
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(max(t.sentAt+t.timeout-r.now(), time.Millisecond), func() {
		for ctx.Err() == nil {
			rest := conn.progress.expiry(t) - r.now()
			if rest <= 0 || conn.isStuck(t) {
				cancel(errStalled)
			}
			sleep(ctx, min(rest, t.timeout/2))
		}
	})
	defer timer.Stop()
	result, err := send(announcedDeadline{ctx, r.epoch.Add(t.sentAt + t.limit)}, conn)
	if status.Code(err) == codes.Canceled && context.Cause(ctx) == errStalled {
		err = errStalled
	}
	return result, err
}

// A latency is the duration of a client's latest completed call without a wait. Slow commits make every node slow.
type latency struct{ took, endedAt atomic.Int64 }

func (l *latency) note(took, now time.Duration) {
	l.took.Store(int64(took))
	l.endedAt.Store(int64(now))
}

// timeout returns the least that the next attempt should get.
func (l *latency) timeout(now time.Duration) time.Duration {
	if now-time.Duration(l.endedAt.Load()) >= latencyMemory {
		return 0
	}
	return min(2*time.Duration(l.took.Load()), maxSlowTimeout)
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

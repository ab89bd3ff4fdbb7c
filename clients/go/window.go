package fencepost

import (
	"cmp"
	"container/list"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// nearLimit is how many attempts of new work may be in progress at a cluster within nearLatency, and how many
	// of cleanup. That fills the batches of a node, which still answers a renewal behind them in time.
	nearLimit   = 128
	nearLatency = 10 * time.Millisecond
	// farLimit is the most at any distance.
	farLimit = 1024

	minWindow  = 4
	openWindow = math.MaxInt32
	// maxQueueingDelay is how much longer than the fastest one a call may take at a congested node.
	maxQueueingDelay = 500 * time.Millisecond
	// failurePause is how long a failed attempt keeps its room, so that quick failures cause few retries.
	failurePause = 100 * time.Millisecond
	// failureMemory is how long a client without calls keeps a small window.
	failureMemory = 10 * time.Second
)

var errTooLate = status.Error(codes.Unavailable, "the request has waited behind other calls of this client for longer than "+
	"its minimum hold, so it could repeat a job that has finished elsewhere; start fewer holds at once")

// A lane says in which order the window admits an attempt.
type lane int

const (
	laneNew       lane = iota // the first call of an operation, or a poll
	laneBegun                 // retries and further calls of new work, so that work that has begun also ends
	laneCleanup               // takes room from new work, but never waits behind it
	laneImmediate             // takes room too, but never waits, because a grant or a position is at stake
	laneRenewal               // regular renewals, which bypass the window
)

// A window is a congestion window, as in TCP. It keeps the calls that a cluster cannot serve yet in the
// client, where they cost the nodes nothing, cannot time out, and delay no renewal. Without it, the
// retries of those calls would keep the cluster overloaded after the cause has gone.
//
// It is open until a node fails or reports congestion, so that it costs a healthy cluster no round trip. Then it can
// double or halve in one round trip, and it opens again once no call waits for it.
type window struct {
	mu           sync.Mutex
	size         float64          // at least minWindow
	fastest      time.Duration    // of the attempts that were completed without congestion; 0 before the first
	permits      [laneRenewal]int // those of this generation that are in use
	generation   int              // counts the collapses
	queues       [laneImmediate]list.List
	failure      error     // of the last attempt, if none has completed since
	progressAt   time.Time // when the last attempt completed
	admittedAt   time.Time
	isPersisting bool // a call of persist is scheduled
}

// A permit is the right to one attempt. The mutex of the window guards its fields until it is admitted.
// It leaves the window only once, so the result of a waiter that the node has accepted earlier changes nothing.
type permit struct {
	window     *window
	lane       lane
	generation int
	admitted   chan struct{} // nil if it did not wait
	hasLeft    atomic.Bool
}

func newWindow() *window { return &window{size: openWindow} }

// isPast is false for the zero time.
func isPast(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// enter waits for a permit. It postpones the deadline, if there is one, for as long as the attempts ahead make
// progress. If the deadline or the time latest comes first, it returns the reason.
func (w *window) enter(ctx context.Context, lane lane, deadline *time.Time, latest time.Time) (*permit, error) {
	p := &permit{window: w, lane: lane}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size < openWindow && time.Since(w.admittedAt) >= failureMemory {
		w.size, w.failure = openWindow, nil
		w.admitQueuedLocked()
	}
	if w.hasRoomLocked(lane) { // Then no call waits in this lane.
		w.admitLocked(p)
		return p, nil
	}
	p.admitted = make(chan struct{})
	position := w.queues[lane].PushBack(p)
	if !w.isPersisting {
		w.isPersisting = true
		time.AfterFunc(attemptTimeout, w.persist)
	}
	enteredAt := time.Now()
	for countedUntil := enteredAt; ; {
		left := never
		if deadline != nil {
			if w.progressAt.After(countedUntil) {
				*deadline, countedUntil = deadline.Add(w.progressAt.Sub(countedUntil)), w.progressAt
			}
			left = time.Until(*deadline)
		}
		if !latest.IsZero() {
			left = min(left, time.Until(latest))
		}
		if await(ctx, p.admitted, 0) {
			return p, nil
		}
		if left <= 0 || ctx.Err() != nil {
			w.queues[lane].Remove(position)
			if w.failure == nil && countedUntil != enteredAt && isPast(latest) {
				return nil, errTooLate
			}
			return nil, cmp.Or(w.failure, errNoAnswer)
		}
		w.mu.Unlock()
		await(ctx, p.admitted, left)
		w.mu.Lock()
	}
}

// limitLocked grows with the distance, because most attempts of a distant client are on their way, and not at the node.
func (w *window) limitLocked() int {
	return min(nearLimit*max(int(w.fastest/nearLatency), 1), farLimit)
}

func (w *window) hasRoomLocked(lane lane) bool {
	switch lane {
	case laneImmediate:
		return true
	case laneCleanup:
		return w.permits[laneCleanup] < min(int(w.size), w.limitLocked())
	}
	return w.inUseLocked() < int(w.size) && w.newWorkLocked() < w.limitLocked()
}

func (w *window) newWorkLocked() int { return w.permits[laneNew] + w.permits[laneBegun] }

func (w *window) inUseLocked() int {
	return w.newWorkLocked() + w.permits[laneCleanup] + w.permits[laneImmediate]
}

func (w *window) admitLocked(p *permit) {
	w.permits[p.lane]++
	if p.generation = w.generation; p.lane != laneImmediate {
		w.admittedAt = time.Now()
	}
	if p.admitted != nil {
		close(p.admitted)
	}
}

func (w *window) admitFirstLocked(lane lane) {
	queue := &w.queues[lane]
	w.admitLocked(queue.Remove(queue.Front()).(*permit))
}

func (w *window) admitQueuedLocked() {
	for lane := laneCleanup; lane >= laneNew; lane-- {
		for w.queues[lane].Len() > 0 && w.hasRoomLocked(lane) {
			w.admitFirstLocked(lane)
		}
	}
}

// persist admits one attempt of each lane if the window has admitted none for a second, like the persist
// timer of TCP. Otherwise a few long attempts at a dead node would hide that the cluster is back.
func (w *window) persist() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.admittedAt) >= attemptTimeout {
		for lane := range laneImmediate {
			if w.queues[lane].Len() > 0 {
				w.admitFirstLocked(lane)
			}
		}
	}
	if w.isPersisting = w.hasQueueLocked(); w.isPersisting {
		time.AfterFunc(attemptTimeout, w.persist)
	}
}

func (w *window) hasQueueLocked() bool {
	return w.queues[laneNew].Len()+w.queues[laneBegun].Len()+w.queues[laneCleanup].Len() > 0
}

func (w *window) hasQueue() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hasQueueLocked()
}

// isInOutage reports whether an attempt has failed, and none has completed since.
func (w *window) isInOutage() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failure != nil && !isOverloaded(w.failure)
}

// open leaves only the limits of the lanes.
func (w *window) open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.size = openWindow
	w.admitQueuedLocked()
}

// shrinkLocked starts from the part of the window that is in use, because only that has caused the queue.
func (w *window) shrinkLocked() {
	w.size = max(min(w.size, float64(2*w.inUseLocked()))-0.5, minWindow)
}

// complete ends an attempt that the node has completed, or accepted, after a time.
func (p *permit) complete(took time.Duration, isCongested bool) {
	p.leave(0, func(w *window) {
		w.failure, w.progressAt = nil, time.Now()
		if !isCongested {
			w.fastest = max(min(cmp.Or(w.fastest, took), took), 1)
		}
		switch {
		case p.generation != w.generation:
		case isCongested && took > w.fastest+maxQueueingDelay:
			w.shrinkLocked()
		case isCongested && p.lane >= laneCleanup && w.newWorkLocked() > 0: // It has passed the node's queue of new work.
		case w.hasQueueLocked():
			w.size = min(w.size+1, openWindow)
		default:
			w.size = openWindow
		}
	})
}

// fail ends an attempt that has failed after a time, at a node that completes no other calls.
func (p *permit) fail(took time.Duration, err error) {
	code := status.Code(err)
	if !isOverloaded(err) && code != codes.DeadlineExceeded && (code != codes.Unavailable || isRecall(err)) {
		p.free()
		return
	}
	p.leave(failurePause, func(w *window) {
		switch w.failure = err; {
		case p.generation != w.generation:
		case code == codes.DeadlineExceeded && took >= attemptTimeout && w.size > minWindow:
			// The other attempts in progress count as lost. At a dead node, they would delay the failover.
			w.size, w.permits = minWindow, [laneRenewal]int{}
			w.generation++
		default:
			w.shrinkLocked()
		}
	})
}

// free ends an attempt that says nothing about the cluster.
func (p *permit) free() { p.leave(0, func(*window) {}) }

// leave adjusts the window, and frees the room of the attempt after a pause. A nil permit does nothing.
func (p *permit) leave(pause time.Duration, adjust func(*window)) {
	if p == nil || p.hasLeft.Swap(true) {
		return
	}
	w := p.window
	w.mu.Lock()
	defer w.mu.Unlock()
	adjust(w)
	if pause == 0 {
		p.vacateLocked()
	} else {
		time.AfterFunc(pause, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			p.vacateLocked()
			w.admitQueuedLocked()
		})
	}
	w.admitQueuedLocked()
}

func (p *permit) vacateLocked() {
	if w := p.window; p.generation == w.generation {
		w.permits[p.lane]--
	}
}

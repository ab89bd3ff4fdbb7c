package fencepost

import (
	"cmp"
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxAttempts is how many attempts of new work may be in progress, and how many of cleanup. That fills
	// the batches of a node, which still answers a renewal behind them in time.
	maxAttempts = 128
	maxWindow   = 2 * maxAttempts
	minWindow   = 4
	// congestionMemory is how long the window stays small if the client has too few calls to grow it.
	congestionMemory = 10 * time.Second
)

// A lane says in which order the window admits an attempt.
type lane int

const (
	laneNew       lane = iota // the first call of an operation, or a poll
	laneBegun                 // retries and further calls of new work, so that work that has begun also ends
	laneCleanup               // takes room from new work, but never waits behind it
	laneImmediate             // takes room too, but never waits, because a grant or a position is at stake
	laneNone                  // regular renewals, which bypass the window
)

// A signal is what the end of an attempt says about the cluster.
type signal int

const (
	signalNone       signal = iota
	signalPrompt            // completed without a long queue: the window grows
	signalDelayed           // completed, but more calls might lengthen a queue
	signalLate              // completed after a long queue: the window shrinks
	signalOverloaded        // refused: the window shrinks
	signalFailure           // the node is unavailable
	signalTimeout           // the node has gone silent: the window collapses
)

// A window is a congestion window, as in TCP. It keeps the calls that a cluster cannot serve yet in the
// client, where they cost the nodes nothing, cannot time out, and delay no renewal. Without it, the
// retries of those calls would keep the cluster overloaded after the cause has gone.
//
// It starts at its maximum, so that it costs a healthy cluster no round trip. While it is full, it can double
// or halve in one round trip.
type window struct {
	// hasScout is set while one call repeats its timeouts without waiting for the window. Its backoff finds
	// the next node, or the timeout that a slow cluster needs. Calls that take turns would be too slow at that.
	hasScout atomic.Bool

	mu           sync.Mutex
	size         float64       // from minWindow to maxWindow
	permits      [laneNone]int // those of this generation that are in use
	generation   int           // counts the collapses
	queues       [laneImmediate]list.List
	failure      error     // of the last attempt, if none has completed since
	progressAt   time.Time // when the last attempt completed
	admittedAt   time.Time // the last time in a lane that can wait
	shrunkAt     time.Time
	isPersisting bool // a call of persist is scheduled
}

// A permit is the right to one attempt. The mutex of the window guards its fields until it is admitted.
type permit struct {
	window     *window
	lane       lane
	generation int
	// inOutage means that the attempt begins after a failure, with no completion since.
	inOutage bool
	admitted chan struct{} // nil if it did not wait
	hasLeft  atomic.Bool
}

func newWindow() *window { return &window{size: maxWindow} }

// enter waits for a permit. It postpones the deadline, if there is one, for as long as the attempts
// ahead make progress. If the time ends first, it returns the failure of those attempts.
func (w *window) enter(ctx context.Context, lane lane, deadline *time.Time) (*permit, error) {
	p := &permit{window: w, lane: lane}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size < maxWindow && !w.hasQueueLocked() && time.Since(w.shrunkAt) >= congestionMemory {
		w.size = maxWindow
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
	for countedUntil := time.Now(); ; {
		left := never
		if deadline != nil {
			if w.progressAt.After(countedUntil) {
				*deadline, countedUntil = deadline.Add(w.progressAt.Sub(countedUntil)), w.progressAt
			}
			left = time.Until(*deadline)
		}
		if await(ctx, p.admitted, 0) {
			return p, nil
		}
		if left <= 0 || ctx.Err() != nil {
			w.queues[lane].Remove(position)
			return nil, cmp.Or(w.failure, errNoAnswer)
		}
		w.mu.Unlock()
		await(ctx, p.admitted, left)
		w.mu.Lock()
	}
}

func (w *window) hasRoomLocked(lane lane) bool {
	switch lane {
	case laneImmediate:
		return true
	case laneCleanup:
		return w.permits[laneCleanup] < min(int(w.size), maxAttempts)
	}
	return w.inUseLocked() < int(w.size) && w.newWorkLocked() < maxAttempts
}

func (w *window) newWorkLocked() int { return w.permits[laneNew] + w.permits[laneBegun] }

func (w *window) inUseLocked() int {
	return w.newWorkLocked() + w.permits[laneCleanup] + w.permits[laneImmediate]
}

func (w *window) admitLocked(p *permit) {
	w.permits[p.lane]++
	p.generation, p.inOutage = w.generation, w.failure != nil
	if p.lane != laneImmediate {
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

// isInUse reports whether the client has more calls than the smallest window admits.
func (w *window) isInUse() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.inUseLocked() > minWindow || w.hasQueueLocked()
}

// leave frees the room of an attempt, and adjusts the window. A permit leaves only once, so the
// result of a waiter that the node has accepted earlier changes nothing.
func (p *permit) leave(s signal, failure error) {
	if p.hasLeft.Swap(true) {
		return
	}
	w := p.window
	w.mu.Lock()
	defer w.mu.Unlock()
	switch s {
	case signalPrompt, signalDelayed, signalLate:
		w.failure, w.progressAt = nil, time.Now()
	case signalFailure, signalTimeout:
		w.failure = failure
	}
	if p.generation == w.generation {
		inUse := w.inUseLocked()
		w.permits[p.lane]--
		// Urgent calls pass the node's queue, so they say nothing about the new work in it.
		if s != signalPrompt || p.lane < laneCleanup || w.newWorkLocked() == 0 {
			w.adjustLocked(s, inUse)
		}
	}
	w.admitQueuedLocked()
}

// open restores the largest size, for the last releases of a client.
func (w *window) open() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.size = maxWindow
	w.admitQueuedLocked()
}

func (w *window) admitQueuedLocked() {
	for lane := laneCleanup; lane >= laneNew; lane-- {
		for w.queues[lane].Len() > 0 && w.hasRoomLocked(lane) {
			w.admitFirstLocked(lane)
		}
	}
}

func (w *window) adjustLocked(s signal, inUse int) {
	switch s {
	case signalPrompt:
		w.size = min(w.size+1, maxWindow)
	case signalLate, signalOverloaded:
		// Only the part of the window that is in use has caused the queue.
		w.size, w.shrunkAt = max(min(w.size, float64(2*inUse))-0.5, minWindow), time.Now()
	case signalTimeout:
		if w.shrunkAt = time.Now(); w.size > minWindow {
			// The other attempts in progress count as lost. At a dead node, they would delay the failover.
			w.size, w.permits = minWindow, [laneNone]int{}
			w.generation++
		}
	}
}

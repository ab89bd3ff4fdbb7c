package fencepost

import (
	"context"
	"reflect"
	"runtime"
	"sync"
	"time"
)

// Close leaves all queues, stops the running work, and closes the connections.
//
// Running work loses its lock with [LossClosed], which ends its context. The client still renews the lease, and
// waits at most [Config.Timeout] for the work to return, or for [Handle.Unlock]. These release as usual. Any
// other lock is not released: Close logs its resource, and the lease expires. Close treats work whose lock was
// revoked in the same way, because the next holder waits for its release.
//
// Close does not wait for a work function that calls it. That lock is released if the function returns in time.
//
// Close also waits while the cluster completes releases. In an outage, it gives up once no release has begun or
// been answered for [Config.Timeout], but not within 2 s. It then logs how many resources stay locked until their
// leases expire, and names the first ones. It waits at most 1 s for [Config.Listener].
//
// Close may be called repeatedly and from any goroutine. It returns nil.
func (c *Client) Close() error {
	c.mu.Lock()
	c.close()
	c.mu.Unlock()
	c.pending.Wait() // They end promptly, and run no code of the application.
	c.window.open()
	c.stopping.begin(c.renewer.all(), c.timeout)
	if c.stopping.wait(enclosingHolds()) {
		c.shutDown()
	} else {
		go func() {
			c.stopping.wait(0)
			c.shutDown()
		}()
		c.cleanup.drain()
		c.log.summarize()
	}
	if c.events != nil {
		c.events.queue.flush(context.Background())
	}
	c.log.flush(context.Background())
	return nil
}

// shutDown follows the wait for the running work.
func (c *Client) shutDown() {
	for _, lease := range c.renewer.all() {
		if lease.abandon() {
			c.log.warnAbout(lease.resource, warningCause{message: "the client is closed, but work still runs; its resource stays locked until the lease expires"})
		}
		lease.release()
	}
	c.cleanup.close()
	c.log.summarize()
	c.router.close()
}

// stoppingWork has the holds whose work Close has asked to stop, until they end.
type stoppingWork struct {
	mu       sync.Mutex
	holds    map[*hold]struct{} // nil before Close
	running  map[*hold]struct{} // those whose work function runs, also before Close and without a lock
	deadline time.Time
	closers  int           // how many holds wait in Close themselves
	changed  chan struct{} // closed when a hold ends
}

// begin notifies the work of the leases. Only its first call has an effect.
func (s *stoppingWork) begin(leases []*Lease, timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holds != nil {
		return
	}
	s.holds, s.deadline = map[*hold]struct{}{}, time.Now().Add(timeout)
	for _, lease := range leases {
		if lease.askToStop() {
			s.holds[lease.owner] = struct{}{}
		}
	}
}

func (s *stoppingWork) remove(h *hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.holds, h)
	s.wakeLocked()
}

func (s *stoppingWork) enterWork(h *hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = map[*hold]struct{}{}
	}
	s.running[h] = struct{}{}
}

func (s *stoppingWork) leaveWork(h *hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, h)
	s.wakeLocked()
}

func (s *stoppingWork) wakeLocked() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// hasOnlyClosersLocked reports whether each hold that is left waits in Close. The stack shows how many work
// functions a caller runs, but not which. So work that has lost its lock counts too: it may be the caller.
func (s *stoppingWork) hasOnlyClosersLocked() bool {
	if len(s.running) > s.closers {
		return false
	}
	for h := range s.holds {
		if _, isRunning := s.running[h]; !isRunning {
			return false
		}
	}
	return true
}

// wait returns true when all holds have ended, or the time is over. A caller that runs inside of own holds
// gets false as soon as only such callers are left.
func (s *stoppingWork) wait(own int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closers += own
	defer func() { s.closers -= own }()
	for len(s.holds) > 0 && time.Until(s.deadline) > 0 {
		if own > 0 && s.hasOnlyClosersLocked() {
			return false
		}
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		changed := s.changed
		s.mu.Unlock()
		await(context.Background(), changed, time.Until(s.deadline))
		s.mu.Lock()
	}
	return true
}

// enclosingHolds counts the work functions that this goroutine is running. Close has no context that could
// name them, and a goroutine has no cheap identity, so this reads the stack.
func enclosingHolds() (count int) {
	callers := make([]uintptr, 64)
	for runtime.Callers(0, callers) == len(callers) {
		callers = make([]uintptr, 2*len(callers))
	}
	run := runtime.FuncForPC(reflect.ValueOf((*hold).run).Pointer()).Name()
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for hasMore := true; hasMore; {
		var frame runtime.Frame
		if frame, hasMore = frames.Next(); frame.Function == run {
			count++
		}
	}
	return count
}

// askToStop ends a live lease for its holder, but lets its renewals continue. It reports whether Close must wait for the work.
func (l *Lease) askToStop() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.checkLocked(l.client.now()) == nil {
		l.loseLocked(LossClosed, ErrClosed)
		l.isStopping = true
	}
	return l.protectsWorkLocked()
}

// protectsWorkLocked reports whether the lease has ended for its holder, but still keeps others away from running work.
func (l *Lease) protectsWorkLocked() bool {
	return l.isStopping || l.isRevoked && !l.isFinished && l.cleanup == nil && l.client.now() < l.deadline
}

// abandon makes sure that nothing renews or releases a lease whose work has not stopped. It returns false for any other.
func (l *Lease) abandon() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.protectsWorkLocked() {
		return false
	}
	l.isStopping, l.cleanup = false, newFinishedJob()
	return true
}

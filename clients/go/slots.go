package fencepost

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/internal/name"
)

// Clients in all languages share these values, so that they can use one semaphore together.
const (
	maxSlots     = 64
	slotsInfix   = "/slots/"
	queueSuffix  = "queue"
	queueTTL     = 5 * time.Second
	listInterval = 100 * time.Millisecond
)

const (
	maxSemaphoreName = name.MaxResource - len(slotsInfix+queueSuffix)
	// slotsPage has room for all slots and the queue lock.
	slotsPage = cheapPage
	// arrivalTries is how many races a caller may lose before it queues, where it cannot starve.
	arrivalTries = 4
	// maxRacersPerSlot is how many callers of one client may want each slot before a second try is futile.
	maxRacersPerSlot = 16
	// maxPausePerCaller limits the pause of a waiter, for each caller ahead of it.
	maxPausePerCaller = time.Second
	// queueGrace is how long the end of a hold waits for the cleanup of the queue.
	queueGrace = time.Second
)

// HoldSlot is [Client.Hold] for a semaphore: at most slots holders (1 to 64) run their work at once.
// The lease is that of one slot, whose resource is resource+"/slots/0", resource+"/slots/1" and so
// on. The name of the semaphore has at most 148 characters. Waiters are served in order, but a
// caller can pass them while there is a free slot for each.
//
// A token fences only the earlier holders of its slot, so each slot needs its own mark in a guard.
func (c *Client) HoldSlot(ctx context.Context, resource string, slots int, work func(context.Context, *Lease) error, options ...Option) error {
	h := c.newHold()
	if err := cmp.Or(checkSemaphore(resource, slots), h.apply(options), checkWork(work)); err != nil {
		return err
	}
	search := &slotSearch{hold: h, name: resource, slots: slots}
	return h.run(ctx, resource, func(inner context.Context) error {
		return cmp.Or(search.find(inner), h.checkAcquired(ctx))
	}, h.withLease(work))
}

func checkSemaphore(resource string, slots int) error {
	if err := name.Check(resource, maxSemaphoreName); err != nil {
		return invalid("resource", "%v", err)
	}
	if slots < 1 || slots > maxSlots {
		return invalid("slots", "must be 1 to %d, not %d", maxSlots, slots)
	}
	return nil
}

// A slotSearch acquires a free slot for its hold. Waiters queue for a separate lock, which only makes
// the order fair, so its loss is ignored. A caller leaves the lowest free slots to the callers ahead
// of it, one for each. The others are its spare slots.
type slotSearch struct {
	*hold
	name     string
	slots    int
	waitEnd  time.Time
	warned   bool
	turn     *queueTurn // nil until the caller queues
	listedAt *pb.Cursor // of the first page of the last List
}

// A queueTurn is a request for the queue lock, which runs beside the search.
type queueTurn struct {
	hold   *hold // collects the cleanup of the request
	lease  *Lease
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid after done
}

func (s *slotSearch) prefix() string    { return s.name + slotsInfix }
func (s *slotSearch) queue() string     { return s.prefix() + queueSuffix }
func (s *slotSearch) slot(n int) string { return s.prefix() + strconv.Itoa(n) }

func (s *slotSearch) notAcquired() error {
	hint := ""
	for n := 0; n < s.slots && hint == ""; n++ {
		hint = s.ownHolderHint(s.slot(n))
	}
	return errorf("%w: %q has no free slot%s", ErrNotAcquired, s.name, hint)
}

func (s *slotSearch) find(ctx context.Context) error {
	s.waitEnd = time.Now().Add(s.wait)
	if s.wait == 0 {
		spare, othersWait, err := s.spare(ctx, 0)
		if err != nil || othersWait {
			return cmp.Or(err, s.notAcquired())
		}
		return s.try(ctx, spare)
	}
	s.client.slotCallers.add(s)
	defer s.client.slotCallers.remove(s)
	if err := s.tryOnArrival(ctx); !errors.Is(err, ErrNotAcquired) {
		return err
	}
	s.joinQueue(ctx)
	defer s.leaveQueue()
	if err := s.pollBehindOthers(ctx); !errors.Is(err, ErrNotAcquired) {
		return err
	}
	if errors.Is(s.turn.err, ErrNotAcquired) {
		return s.notAcquired()
	} else if s.turn.err != nil {
		return s.turn.err
	}
	return s.waitAsFirst(ctx)
}

// waitAsFirst takes the first slot that becomes free. The caller has the queue lock.
func (s *slotSearch) waitAsFirst(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var watch *slotWatch
	for {
		if err := s.look(ctx, 0); time.Until(s.waitEnd) <= 0 || !errors.Is(err, ErrNotAcquired) {
			return err
		}
		if watch == nil {
			watch = newSlotWatch(s.slotsExcept(nil))
			go watch.run(ctx, s.client, s.prefix(), s.listedAt)
		}
		if slot := watch.next(ctx, s.waitEnd); slot != "" {
			if err := s.acquire(ctx, slot, 0); !errors.Is(err, ErrNotAcquired) {
				return err
			}
		}
	}
}

// tryOnArrival tries the lowest spare slot, and random ones after it has lost a race.
func (s *slotSearch) tryOnArrival(ctx context.Context) error {
	own := s.client.slotCallers
	for lost := range arrivalTries {
		if own.aheadOf(s) >= s.slots || lost > 0 && own.count(s.name) > maxRacersPerSlot*s.slots {
			break
		}
		spare, othersWait, err := s.spare(ctx, 0)
		if othersWait && len(spare) > 0 {
			var ahead int
			if ahead, err = s.countAhead(ctx); err == nil {
				spare, _, err = s.spare(ctx, ahead)
			}
		}
		if err != nil || len(spare) == 0 {
			return cmp.Or(err, s.notAcquired())
		}
		slot := spare[0]
		// The longer a call takes, the more callers race for the lowest slot.
		if lost > 0 || s.client.window.hasQueue() {
			slot = spare[rand.IntN(len(spare))]
		}
		if err := s.acquire(ctx, slot, 0); !errors.Is(err, ErrNotAcquired) {
			return err
		}
	}
	return s.notAcquired()
}

// pollBehindOthers looks for a spare slot. It returns ErrNotAcquired when the request for the queue
// lock has ended.
func (s *slotSearch) pollBehindOthers(ctx context.Context) error {
	joined, mostAhead := time.Now(), 1
	for pause := s.shortestPause(s.client.slotCallers.aheadOf(s)); !await(ctx, s.turn.done, pause) && ctx.Err() == nil; {
		s.yield()
		ahead, err := s.countAhead(ctx)
		if err != nil {
			return err
		}
		// A quota counts both the waiter and the slot. It may have room when the caller is first.
		if err := s.look(ctx, ahead); !errors.Is(err, ErrNotAcquired) && !isLimitRefusal(err) {
			return err
		}
		mostAhead = max(mostAhead, ahead)
		pause = time.Since(joined) / time.Duration(2*mostAhead) * time.Duration(ahead)
		pause = max(s.shortestPause(ahead), min(pause, time.Duration(ahead)*maxPausePerCaller))
	}
	<-s.turn.done // The end of ctx also ends the loop.
	return ErrNotAcquired
}

func (s *slotSearch) shortestPause(ahead int) time.Duration {
	return listInterval * time.Duration(max(ahead/s.slots, 1))
}

func (s *slotSearch) look(ctx context.Context, ahead int) error {
	spare, _, err := s.spare(ctx, ahead)
	if err != nil {
		return err
	}
	return s.try(ctx, spare)
}

// try acquires the first of the slots that is still free.
func (s *slotSearch) try(ctx context.Context, slots []string) error {
	for _, slot := range slots {
		if err := s.acquire(ctx, slot, 0); !errors.Is(err, ErrNotAcquired) {
			return err
		}
	}
	return s.notAcquired()
}

// spare returns the spare slots in ascending order. The count of the callers ahead must be older than
// this call, or 0.
func (s *slotSearch) spare(ctx context.Context, ahead int) (free []string, othersWait bool, _ error) {
	if ahead >= s.slots {
		return nil, true, nil
	}
	found, err := s.list(ctx, &pb.ListRequest{Prefix: s.prefix(), PageSize: slotsPage}, s.waitEnd)
	if err != nil {
		return nil, false, err
	}
	held := found.grants
	s.listedAt = found.cursor
	for n := s.slots; n < maxSlots && !s.warned; n++ {
		if s.warned = held[s.slot(n)] != nil; s.warned {
			s.client.log.warn("another client uses more slots, and the largest number is the limit", "held", s.slot(n), "slots", s.slots)
		}
	}
	free = s.slotsExcept(held)
	if isFirst := s.turn != nil && await(ctx, s.turn.done, 0) && s.turn.err == nil; isFirst || held[s.queue()] == nil {
		return free, false, nil
	}
	return free[min(max(ahead, 1), len(free)):], true, nil
}

func (s *slotSearch) slotsExcept(held map[string]*pb.Grant) (slots []string) {
	for n := range s.slots {
		if held[s.slot(n)] == nil {
			slots = append(slots, s.slot(n))
		}
	}
	return slots
}

// countAhead counts the holder of the queue lock, and the waiters before this caller. If those of this
// client already leave no spare slot, it counts only them, without a call.
func (s *slotSearch) countAhead(ctx context.Context) (int, error) {
	if own := s.client.slotCallers.aheadOf(s); own >= s.slots {
		return own, nil
	}
	result, err := s.read(ctx, "Inspect", s.waitEnd, func(ctx context.Context, conn *connection) (response, error) {
		return conn.Inspect(ctx, &pb.InspectRequest{Resource: s.queue(), Holder: s.holder})
	})
	state, _ := result.(*pb.InspectResponse)
	return int(cmp.Or(state.GetPosition(), state.GetQueue()+1)), err
}

func (s *slotSearch) joinQueue(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	turn := &queueTurn{
		hold:   s.forConcurrentRequest(),
		lease:  s.newLease(s.queue(), queueTTL, func(error) {}),
		cancel: cancel,
		done:   make(chan struct{}),
	}
	s.turn = turn
	s.client.slotCallers.enqueue(s)
	go func() {
		defer close(turn.done)
		turn.err = turn.hold.obtain(ctx, turn.lease, max(time.Until(s.waitEnd), 0))
	}()
}

// leaveQueue starts to withdraw or release. The end of the hold waits for this, but the work does not.
func (s *slotSearch) leaveQueue() {
	s.turn.cancel()
	<-s.turn.done
	if s.turn.err == nil {
		s.turn.lease.finish()
		s.turn.hold.abandon(s.turn.lease.release(), cleanupGrace)
	}
	s.queueCleanup = s.turn.hold.abandoned
	for _, job := range s.queueCleanup {
		s.abandon(job, s.turn.hold.grace)
	}
}

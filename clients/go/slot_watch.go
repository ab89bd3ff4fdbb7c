package fencepost

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// A slotWatch tells the first waiter of a semaphore which slots have become free. This is only a
// hint: the cluster decides each Acquire, and the waiter polls while the watch does not work.
type slotWatch struct {
	slots   []string
	changed chan struct{}

	mu      sync.Mutex
	freed   map[string]bool // since the waiter last looked
	isAlive bool            // it has answered, and has not failed
}

func newSlotWatch(slots []string) *slotWatch {
	return &slotWatch{slots: slots, changed: make(chan struct{}, 1), freed: map[string]bool{}}
}

// run watches until ctx ends or the stream fails.
func (w *slotWatch) run(ctx context.Context, c *Client, prefix string, after *pb.Cursor) {
	c.watchPrefix(ctx, prefix, after, func(message *pb.WatchResponse) { w.update(true, message.Events) })
	w.update(false, nil)
}

func (w *slotWatch) update(isAlive bool, events []*pb.WatchEvent) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isAlive = isAlive
	for _, event := range events {
		if event.Kind == pb.WatchEventKind_WATCH_EVENT_KIND_GRANTED {
			delete(w.freed, event.Resource)
		} else if endsGrant(event) && slices.Contains(w.slots, event.Resource) {
			w.freed[event.Resource] = true
		}
	}
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// next waits for a slot to become free. It returns "" when a List is due instead, or the wait ends.
func (w *slotWatch) next(ctx context.Context, waitEnd time.Time) string {
	for start := time.Now(); ctx.Err() == nil; {
		slot, interval := w.take()
		pause := min(interval-time.Since(start), time.Until(waitEnd))
		if slot != "" || pause <= 0 {
			return slot
		}
		await(ctx, w.changed, pause)
	}
	return ""
}

// take returns the lowest freed slot, or else the time between two Lists. It forgets the other slots,
// because a List follows if this one is taken.
func (w *slotWatch) take() (slot string, interval time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, slot := range w.slots {
		if w.freed[slot] {
			clear(w.freed)
			return slot, 0
		}
	}
	if w.isAlive {
		return "", watchedListInterval
	}
	return "", listInterval
}

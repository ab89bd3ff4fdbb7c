package fencepost

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const (
	// watchedListInterval limits the delay if a watch falls silent.
	watchedListInterval = time.Second
	// maxSlotWatches leaves most of a node's 1,000 watches to callers that cannot poll instead.
	maxSlotWatches = 100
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

// run watches until ctx ends or the stream fails. It makes one attempt, and the router does not learn
// of a failure, because a healthy node may refuse or evict a watch.
func (w *slotWatch) run(ctx context.Context, c *Client, prefix string, after *pb.Cursor) {
	defer c.slotWatches.Add(-1)
	if c.slotWatches.Add(1) > maxSlotWatches {
		return
	}
	defer w.update(false, nil)
	a := c.newAttempts(callOptions{waits: true, timeout: urgentTimeout})
	a.node = c.router.current.Load()
	_, _ = a.send(ctx, func(ctx context.Context, conn *connection) (response, error) {
		stream, err := conn.Watch(ctx, &pb.WatchRequest{What: &pb.WatchRequest_Prefix{Prefix: prefix}, After: after})
		for err == nil {
			var message *pb.WatchResponse
			if message, err = stream.Recv(); err == nil {
				w.update(true, message.Events)
			}
		}
		return nil, err
	})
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

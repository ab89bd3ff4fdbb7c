package fencepost

import (
	"context"
	"slices"
	"sync"
	"time"
)

// conflictCheckInterval is how long an answer of another cluster counts, before new work asks its node again.
const conflictCheckInterval = time.Second

// A conflict refuses the new work of a pinned client while an endpoint that led to another cluster at the first
// contact still does. Only new work starts a check, so an idle client makes no calls.
type conflict struct {
	mu       sync.Mutex
	nodes    []*node // empty unless there is a conflict
	refusal  error
	seenAt   time.Time
	checking chan struct{} // nil between checks
}

// add begins or prolongs the conflict.
func (c *conflict) add(n *node, refusal error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.nodes, n) {
		c.nodes = append(c.nodes, n)
	}
	c.refusal, c.seenAt = refusal, time.Now()
}

// err returns nil unless there is a conflict.
func (c *conflict) err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.nodes) == 0 {
		return nil
	}
	return c.refusal
}

// check is err, but first asks the nodes again if that is due. ask returns those that have left the conflict.
// It outlasts ctx, because otherwise a silent node would keep the conflict alive for callers with short timeouts.
func (c *conflict) check(ctx context.Context, ask func([]*node) []*node) error {
	c.mu.Lock()
	if len(c.nodes) > 0 && c.checking == nil && time.Since(c.seenAt) >= conflictCheckInterval {
		c.checking = make(chan struct{})
		go func(nodes []*node) { c.finishCheck(ask(nodes)) }(slices.Clone(c.nodes))
	}
	checking := c.checking
	c.mu.Unlock()
	if checking != nil {
		select {
		case <-checking:
		case <-ctx.Done():
			return errNoAnswer
		}
	}
	return c.err()
}

func (c *conflict) finishCheck(left []*node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = slices.DeleteFunc(c.nodes, func(n *node) bool { return slices.Contains(left, n) })
	close(c.checking)
	c.checking = nil
}

package fencepost

import (
	"slices"
	"sync"
)

// slotCallers has the holds of one client that want a slot and may wait for it. With enough of them
// ahead, a hold knows without a call that no slot is spare.
type slotCallers struct {
	mu        sync.Mutex
	searching map[string]int           // by semaphore, including those that have queued
	queued    map[string][]*slotSearch // in the order of their requests for the queue lock
}

func newSlotCallers() *slotCallers {
	return &slotCallers{searching: map[string]int{}, queued: map[string][]*slotSearch{}}
}

func (c *slotCallers) add(s *slotSearch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.searching[s.name]++
}

func (c *slotCallers) enqueue(s *slotSearch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queued[s.name] = append(c.queued[s.name], s)
}

func (c *slotCallers) remove(s *slotSearch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.searching[s.name]--; c.searching[s.name] == 0 {
		delete(c.searching, s.name)
		delete(c.queued, s.name)
	} else if i := slices.Index(c.queued[s.name], s); i >= 0 {
		c.queued[s.name] = slices.Delete(c.queued[s.name], i, i+1)
	}
}

func (c *slotCallers) count(semaphore string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.searching[semaphore]
}

// aheadOf counts the holds that have queued before s, which need not have queued itself.
func (c *slotCallers) aheadOf(s *slotSearch) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.queued[s.name], s); i >= 0 {
		return i
	}
	return len(c.queued[s.name])
}

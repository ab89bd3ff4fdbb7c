package fencepost

import (
	"sync/atomic"
	"time"
)

const (
	maxRetries = 100
	// retryCost is the time in which the budget regains one retry by itself.
	retryCost = time.Second / 5
)

// A retryBudget limits the retries of new work, so that they cannot keep a cluster overloaded. Its only
// state is the time at which it is full again. All times count from the router's epoch.
type retryBudget struct{ fullAt atomic.Int64 }

// take uses up one retry, unless the budget is empty.
func (b *retryBudget) take(now time.Duration) bool {
	for {
		old := b.fullAt.Load()
		fullAt := max(time.Duration(old), now) + retryCost
		if fullAt-now > maxRetries*retryCost {
			return false
		}
		if b.fullAt.CompareAndSwap(old, int64(fullAt)) {
			return true
		}
	}
}

// refill adds one retry, unless the budget is full.
func (b *retryBudget) refill(now time.Duration) {
	if time.Duration(b.fullAt.Load()) > now {
		b.fullAt.Add(-int64(retryCost))
	}
}

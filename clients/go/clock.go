package fencepost

import (
	"context"
	"sync"
	"time"
)

// A clock returns the time since an arbitrary origin. Unlike Go's monotonic clock, it continues
// while the machine is suspended, as leases do.
type clock func() time.Duration

var origin = time.Now()

func readSystemTimes() (monotonic, wall time.Duration) {
	now := time.Now()
	return now.Sub(origin), now.Round(0).Sub(origin)
}

// portableClock counts each forward step of the wall clock as a suspend. A step with another cause
// can lose a lock, which is safe.
func portableClock(read func() (monotonic, wall time.Duration)) clock {
	const noise = time.Millisecond // The two times are not read at the same instant.
	var mu sync.Mutex
	var offset, suspended time.Duration
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		monotonic, wall := read()
		if step := wall - monotonic - offset; step.Abs() > noise {
			offset += step
			suspended += max(step, 0)
		}
		return monotonic + suspended
	}
}

// isInBubble reports whether testing/synctest fakes the time of this goroutine. Its times have no
// monotonic reading, which real ones lack only outside the years 1885 to 2157.
func isInBubble() bool {
	now := time.Now()
	return now == now.Round(0) && now.Year() >= 2000 && now.Year() < 2157
}

// sleep returns early if ctx ends.
func sleep(ctx context.Context, duration time.Duration) { await(ctx, nil, duration) }

// await reports whether it received from event before ctx ended and within the limit.
func await(ctx context.Context, event <-chan struct{}, limit time.Duration) bool {
	select {
	case <-event:
		return true
	default:
	}
	if limit <= 0 {
		return false // See [renewer.wakeLocked] for timers that are already due.
	}
	var timer <-chan time.Time
	if limit != never {
		timer = time.After(limit)
	}
	select {
	case <-event:
		return true
	case <-ctx.Done():
	case <-timer:
	}
	return false
}

func fromMillis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }

// toMillis rounds up, so that a short wait remains a wait.
func toMillis(duration time.Duration) uint64 {
	return uint64((max(duration, 0) + time.Millisecond - 1) / time.Millisecond)
}

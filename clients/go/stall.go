package fencepost

import (
	"sync"
	"time"
)

// minStall is more than the lateness of a timer on a machine that is merely busy.
const minStall = 250 * time.Millisecond

// A stallMeter adds up how late the renewer's timer runs, which shows how long the process could not run.
type stallMeter struct {
	mu    sync.Mutex
	dueAt time.Duration // never while the timer is off
	past  time.Duration
}

// expect records when the timer is due next.
func (m *stallMeter) expect(now, dueAt time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.past, m.dueAt = m.totalLocked(now), max(dueAt, now)
}

// total includes the present lateness: after a pause, the work may check its lease before the timer runs.
func (m *stallMeter) total(now time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.totalLocked(now)
}

func (m *stallMeter) totalLocked(now time.Duration) time.Duration {
	if late := now - m.dueAt; late >= minStall {
		return m.past + late
	}
	return m.past
}

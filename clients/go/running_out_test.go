package fencepost_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"fencepost.invalid/fencepost"
)

func (m memory) runningOut(lease interface {
	RunningOut(time.Duration) (<-chan struct{}, error)
}, notice time.Duration) <-chan struct{} {
	m.Helper()
	channel, err := lease.RunningOut(notice)
	if err != nil {
		m.Fatal(err)
	}
	return channel
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}

func (m memory) wantClosedAfter(channel <-chan struct{}, want time.Duration) {
	m.Helper()
	start := time.Now()
	select {
	case <-channel:
	case <-time.After(time.Hour):
	}
	m.want(time.Since(start) == want, "closed after ", time.Since(start), ", want ", want)
}

func TestHolderThatIsCutOffGetsItsNoticeAndCanRecover(t *testing.T) {
	inMemory(t, func(m memory) {
		handle, _ := m.Lock(m.Context(), "r", fencepost.WithTTL(6*time.Second))
		m.want(handle.Remaining() == 5900*time.Millisecond, handle.Remaining())
		early, late := m.runningOut(handle, 3333*time.Millisecond), m.runningOut(handle, 2*time.Second)
		m.cluster.SetAvailable(false)
		m.wantClosedAfter(early, 2567*time.Millisecond)
		m.wantClosedAfter(late, 1333*time.Millisecond)
		m.want(handle.Remaining() == 2*time.Second && handle.Context().Err() == nil, handle.Remaining())
		m.want(isClosed(m.runningOut(handle, 3*time.Second)))
		m.cluster.SetAvailable(true)
		time.Sleep(time.Minute)
		m.want(!isClosed(m.runningOut(handle, 2*time.Second)) && handle.Unlock(m.Context()) == nil)
	})
}

func TestHealthyLeaseNeverRunsOut(t *testing.T) {
	const ms = time.Millisecond
	for ttl, limit := range map[time.Duration]time.Duration{100 * ms: 53 * ms, 2000 * ms: 1066 * ms, 30000 * ms: 18900 * ms} {
		inMemory(t, func(m memory) {
			handle, _ := m.Lock(m.Context(), "r", fencepost.WithTTL(ttl))
			longest := m.runningOut(handle, limit)
			time.Sleep(5 * ttl)
			m.want(!isClosed(longest), ttl)
			m.want(m.runningOut(handle, limit-time.Microsecond) == longest, "each call makes a channel")
		})
	}
}

func TestBadNoticeNamesTheLimitAndTheTTL(t *testing.T) {
	inMemory(t, func(m memory) {
		handle, _ := m.Lock(m.Context(), "r")
		for _, notice := range []time.Duration{-1, 18900*time.Millisecond + 1, 20 * time.Second} {
			_, err := handle.RunningOut(notice)
			invalid, ok := errors.AsType[*fencepost.InvalidError](err)
			m.want(ok && invalid.Field == "notice" && strings.Contains(invalid.Reason, "0 to 18.9s with a TTL of 30s"), err)
		}
	})
}

func TestEachEndOfALeaseLeavesNoTime(t *testing.T) {
	for _, end := range []func(memory, *fencepost.Handle){
		func(m memory, handle *fencepost.Handle) { handle.Unlock(m.Context()) },
		func(m memory, handle *fencepost.Handle) { handle.Detach(m.Context(), time.Minute) },
		func(m memory, _ *fencepost.Handle) { m.cluster.Revoke("r") },
		func(m memory, _ *fencepost.Handle) { m.Close() },
	} {
		inMemory(t, func(m memory) {
			handle, _ := m.Lock(m.Context(), "r")
			before := m.runningOut(handle, 0)
			end(m, handle)
			m.want(isClosed(before) && isClosed(m.runningOut(handle, 0)) && handle.Remaining() == 0)
		})
	}
}

func TestMovedMaximumMovesTheNotice(t *testing.T) {
	for _, atMost := range []time.Duration{time.Second, 2050 * time.Millisecond, time.Minute} {
		inMemory(t, func(m memory) {
			handle, _ := m.Lock(m.Context(), "r", fencepost.WithAtMost(10*time.Second))
			channel := m.runningOut(handle, 2*time.Second)
			m.want(handle.MoveAtMost(atMost) == nil && handle.Remaining() == min(atMost, 9900*time.Millisecond), handle.Remaining())
			m.wantClosedAfter(channel, max(atMost-2*time.Second, 0))
		})
	}
}

func TestGroupRunsOutWithAnyLease(t *testing.T) {
	inMemory(t, func(m memory) {
		m.HoldAll(m.Context(), []string{"a", "b"}, func(_ context.Context, group *fencepost.Group) error {
			channel := m.runningOut(group, time.Second)
			m.want(!isClosed(channel) && group.Remaining() == 29900*time.Millisecond, group.Remaining())
			m.cluster.Revoke("b")
			m.want(isClosed(channel) && group.Remaining() == 0 && group.Lease("a").Remaining() == 0)
			return nil
		})
	})
}

package fencepost_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"fencepost.invalid/fencepost"
)

// eachWaiter runs a test for each kind of hold, whose lock is busy.
func eachWaiter(t *testing.T, test func(m memory, hold func(wait time.Duration) error)) {
	for kind, blocker := range map[string]string{"Hold": "r", "HoldSlot": "r/slots/0", "HoldAll": "r", "HoldShared": "r/exclusive", "HoldExclusive": "r/shared/7"} {
		t.Run(kind, func(t *testing.T) {
			inMemory(t, func(m memory) {
				m.cluster.Occupy(blocker)
				test(m, func(duration time.Duration) error {
					switch ctx, wait := m.Context(), fencepost.WithWait(duration); kind {
					case "HoldSlot":
						return m.HoldSlot(ctx, "r", 1, idle, wait)
					case "HoldAll":
						return m.HoldAll(ctx, []string{"a", "b", "r"}, func(context.Context, *fencepost.Group) error { return nil }, wait)
					case "HoldShared":
						return m.HoldShared(ctx, "r", idle, wait)
					case "HoldExclusive":
						return m.HoldExclusive(ctx, "r", func(context.Context, *fencepost.ExclusiveLease) error { return nil }, wait)
					default:
						return m.Hold(ctx, "r", idle, wait)
					}
				})
			})
		})
	}
}

func (m memory) outage(from, until time.Duration) {
	m.cluster.SetAvailable(from > 0)
	time.AfterFunc(from, func() { m.cluster.SetAvailable(false) })
	time.AfterFunc(until, func() { m.cluster.SetAvailable(true) })
}

func TestWaitThatEndsInAnOutageIsNotBusy(t *testing.T) {
	for _, from := range []time.Duration{0, time.Second} {
		eachWaiter(t, func(m memory, hold func(time.Duration) error) {
			m.outage(from, 8*time.Second)
			var failure *fencepost.CallError
			err := hold(6 * time.Second)
			m.want(errors.As(err, &failure) && fencepost.IsTemporary(err) && !errors.Is(err, fencepost.ErrNotAcquired), err)
		})
	}
}

func TestLockIsBusyAfterAnOutageThatEndsJustBeforeTheWait(t *testing.T) {
	eachWaiter(t, func(m memory, hold func(time.Duration) error) {
		m.outage(9100*time.Millisecond, 9200*time.Millisecond)
		err := hold(10 * time.Second)
		m.want(errors.Is(err, fencepost.ErrNotAcquired), err)
	})
}

func TestLockIsBusyAfterAShortOutage(t *testing.T) {
	for wait, from := range map[time.Duration]time.Duration{0: 0, 10 * time.Second: time.Second} {
		eachWaiter(t, func(m memory, hold func(time.Duration) error) {
			m.outage(from, 4*time.Second)
			err := hold(wait)
			m.want(errors.Is(err, fencepost.ErrNotAcquired), wait, err)
		})
	}
}

package fencepost_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

// memory is a client of a MemoryCluster, in a bubble.
type memory struct {
	*testing.T
	*fencepost.Client
	cluster *fenceposttest.MemoryCluster
}

func inMemory(t *testing.T, test func(memory)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		test(memory{t, cluster.Client(), cluster})
	})
}

func (m memory) want(condition bool, what ...any) {
	m.Helper()
	if !condition {
		m.Error(what...)
	}
}

func (m memory) wantHeld(resource string, want bool) {
	m.Helper()
	synctest.Wait()
	state, err := m.cluster.Client().Inspect(m.Context(), resource)
	m.want(err == nil && (state.Token != 0) == want, resource, state, err)
}

func idle(context.Context, *fencepost.Lease) error { return nil }

// eachKind runs a test for each kind of hold, with a resource that it locks.
func eachKind(t *testing.T, test func(m memory, resource string, hold func(func(context.Context) error, ...fencepost.Option) error)) {
	for kind, resource := range map[string]string{"Hold": "r", "Lead": "r", "HoldSlot": "r/slots/0", "HoldAll": "r"} {
		t.Run(kind, func(t *testing.T) {
			inMemory(t, func(m memory) {
				test(m, resource, func(work func(context.Context) error, options ...fencepost.Option) error {
					withLease := func(ctx context.Context, _ *fencepost.Lease) error { return work(ctx) }
					switch kind {
					case "Lead":
						return m.Lead(m.Context(), "r", withLease, options...)
					case "HoldSlot":
						return m.HoldSlot(m.Context(), "r", 1, withLease, options...)
					case "HoldAll":
						return m.HoldAll(m.Context(), []string{"a", "r"}, func(ctx context.Context, _ *fencepost.Group) error { return work(ctx) }, options...)
					}
					return m.Hold(m.Context(), "r", withLease, options...)
				})
			})
		})
	}
}

func TestMinimumOutlastsAnErrorWithTheOption(t *testing.T) {
	eachKind(t, func(m memory, resource string, hold func(func(context.Context) error, ...fencepost.Option) error) {
		start := time.Now()
		err := hold(func(context.Context) error {
			time.Sleep(time.Second)
			return io.EOF
		}, fencepost.WithAtLeast(time.Minute), fencepost.WithTTL(time.Hour), fencepost.WithKeepAfterFailure())
		m.want(errors.Is(err, io.EOF) && time.Since(start) == time.Second, err)
		time.Sleep(58999 * time.Millisecond)
		m.wantHeld(resource, true)
		time.Sleep(time.Millisecond)
		m.wantHeld(resource, false)
	})
}

func TestCloseEndsTheMinimumOfWorkThatReturnsNoError(t *testing.T) {
	eachKind(t, func(m memory, resource string, hold func(func(context.Context) error, ...fencepost.Option) error) {
		err := hold(func(context.Context) error { return m.Close() }, fencepost.WithAtLeast(time.Minute))
		m.want(errors.Is(err, fencepost.ErrLost), err)
		m.wantHeld(resource, false)
	})
}

func TestFailureEndsTheMinimum(t *testing.T) {
	eachKind(t, func(m memory, resource string, hold func(func(context.Context) error, ...fencepost.Option) error) {
		minimum := fencepost.WithAtLeast(time.Minute)
		m.want(hold(func(context.Context) error { return io.EOF }, minimum) == io.EOF)
		m.wantHeld(resource, false)
		func() {
			defer func() { m.want(recover() == "bug") }()
			hold(func(context.Context) error { panic("bug") }, minimum)
		}()
		m.wantHeld(resource, false)
		m.want(hold(func(context.Context) error { return nil }, minimum) == nil)
		m.wantHeld(resource, true)
	})
}

func TestCancelledWorkKeepsTheMinimumOnlyIfItSucceeds(t *testing.T) {
	for _, result := range []error{nil, context.Canceled, io.EOF} {
		inMemory(t, func(m memory) {
			ctx, cancel := context.WithCancel(m.Context())
			err := m.Hold(ctx, "r", func(context.Context, *fencepost.Lease) error {
				cancel()
				return result
			}, fencepost.WithAtLeast(time.Minute))
			m.want(err == result, err)
			m.wantHeld("r", result == nil)
		})
	}
}

func TestCancelledJobWaitsForItsReleaseInAnOutage(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		inMemory(t, func(m memory) {
			start := time.Now()
			ctx, cancel := context.WithCancel(m.Context())
			err := m.Hold(ctx, "r", func(context.Context, *fencepost.Lease) error {
				m.cluster.SetAvailable(false)
				time.AfterFunc(time.Second, func() { m.cluster.SetAvailable(true) })
				cancel()
				return ctx.Err()
			}, minimumWithRule(keeps)...)
			m.want(err == context.Canceled && (time.Since(start) < time.Second) == keeps, err, time.Since(start))
			retry := m.Hold(m.Context(), "r", idle, minimumWithRule(keeps)...)
			m.want((retry == nil) != keeps, retry)
		})
	}
}

func TestLossOfOneLeaseEndsTheMinimumOfTheGroup(t *testing.T) {
	revoke := func(m memory, _ *fencepost.Lease) { m.cluster.Revoke("a") }
	// The client learns of this only from the answer to its last renewal.
	takeOver := func(m memory, lease *fencepost.Lease) {
		ticket := fmt.Sprintf(`{"resource":"a","holder":%q,"token":"%d","issuer":"memory"}`, lease.Holder(), lease.Token())
		m.want(m.cluster.Client().Resume(m.Context(), ticket, idle) == nil)
	}
	for _, lose := range []func(memory, *fencepost.Lease){revoke, takeOver} {
		for _, keeps := range []bool{false, true} {
			inMemory(t, func(m memory) {
				err := m.HoldAll(m.Context(), []string{"a", "b"}, func(_ context.Context, group *fencepost.Group) error {
					lose(m, group.Lease("a"))
					return nil
				}, minimumWithRule(keeps)...)
				m.want(errors.Is(err, fencepost.ErrLost), err)
				m.wantHeld("b", keeps)
			})
		}
	}
}

func minimumWithRule(keepsAfterFailure bool) []fencepost.Option {
	rule := fencepost.WithReleaseOnMarkFailed()
	if keepsAfterFailure {
		rule = fencepost.WithKeepAfterFailure()
	}
	return []fencepost.Option{fencepost.WithAtLeast(time.Minute), rule}
}

func TestMarkFailedAndTheMaximumEndTheMinimumOfAHandle(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		inMemory(t, func(m memory) {
			options := minimumWithRule(keeps)
			failed, _ := m.Lock(m.Context(), "failed", options...)
			failed.MarkFailed()
			m.wantHeld("failed", true)
			m.want(failed.Unlock(m.Context()) == nil)
			m.wantHeld("failed", keeps)

			stuck, _ := m.Lock(m.Context(), "stuck", options...)
			m.want(stuck.MoveAtMost(time.Second) == nil)
			time.Sleep(2 * time.Second)
			m.wantHeld("stuck", keeps)
		})
	}
}

func TestRefusalOfAHandleNamesItsFormWithAWorkFunction(t *testing.T) {
	inMemory(t, func(m memory) {
		sender, _ := m.Lock(m.Context(), "moved")
		ticket, _ := sender.Detach(m.Context(), time.Hour)
		_, lockErr := m.Lock(m.Context(), "r", fencepost.WithAtLeast(time.Minute))
		_, resumeErr := m.ResumeLock(m.Context(), ticket, fencepost.WithAtLeast(time.Minute))
		for form, err := range map[string]error{"Hold": lockErr, "Resume": resumeErr} {
			invalid, ok := errors.AsType[*fencepost.InvalidError](err)
			m.want(ok && invalid.Field == "atLeast" && strings.Contains(invalid.Reason, "pass the job to "+form), err)
		}
		m.want(m.Resume(m.Context(), ticket, idle) == nil, "the ticket was used")
	})
}

func TestKeepingAfterAFailureNeedsAMinimum(t *testing.T) {
	inMemory(t, func(m memory) {
		var invalid *fencepost.InvalidError
		err := m.Hold(m.Context(), "r", idle, fencepost.WithKeepAfterFailure())
		m.want(errors.As(err, &invalid) && invalid.Field == "keepAfterFailure", err)
	})
}

func TestHungWorkIsNotifiedAndThenLosesItsLock(t *testing.T) {
	eachKind(t, func(m memory, resource string, hold func(func(context.Context) error, ...fencepost.Option) error) {
		start := time.Now()
		err := hold(func(ctx context.Context) error {
			<-ctx.Done()
			m.want(time.Since(start) == 50050*time.Millisecond && errors.Is(context.Cause(ctx), fencepost.ErrLost), time.Since(start))
			time.Sleep(99 * time.Millisecond)
			m.wantHeld(resource, true)
			time.Sleep(time.Millisecond)
			m.wantHeld(resource, false)
			return nil
		}, fencepost.WithAtLeast(time.Second), fencepost.WithAtMost(50050*time.Millisecond))
		m.want(errors.Is(err, fencepost.ErrLost), err)
	})
}

func TestMinimumCountsOnlyFromTheStartOfTheWork(t *testing.T) {
	inMemory(t, func(m memory) {
		m.cluster.Occupy("b")
		holdAll := func(wait time.Duration) error {
			work := func(context.Context, *fencepost.Group) error { return nil }
			return m.HoldAll(m.Context(), []string{"a", "b"}, work, fencepost.WithAtLeast(time.Minute), fencepost.WithWait(wait))
		}
		m.want(errors.Is(holdAll(time.Second), fencepost.ErrNotAcquired))
		m.wantHeld("a", false)
		time.AfterFunc(2*time.Minute, func() { m.cluster.Revoke("b") })
		m.want(holdAll(time.Hour) == nil)
		time.Sleep(59 * time.Second)
		m.wantHeld("a", true)
	})
}

func TestBadLimitsNameTheirField(t *testing.T) {
	inMemory(t, func(m memory) {
		for _, c := range []struct {
			atLeast, atMost time.Duration
			field           string
		}{{99 * time.Millisecond, 0, "atLeast"}, {25 * time.Hour, 0, "atLeast"}, {0, -1, "atMost"}, {time.Minute, time.Second, "atMost"}} {
			_, err := m.Lock(m.Context(), "r", fencepost.WithAtLeast(c.atLeast), fencepost.WithAtMost(c.atMost))
			invalid, ok := errors.AsType[*fencepost.InvalidError](err)
			m.want(ok && invalid.Field == c.field, err)
		}
		time.Sleep(time.Second)
		m.want(m.Hold(m.Context(), "r", idle, fencepost.WithAtMost(math.MaxInt64)) == nil)
	})
}

func TestLongestTimeoutStillOutlastsAnOutage(t *testing.T) {
	inMemory(t, func(m memory) {
		client, _ := m.cluster.NewClient(fencepost.Config{Timeout: math.MaxInt64})
		m.cluster.SetAvailable(false)
		time.AfterFunc(time.Minute, func() { m.cluster.SetAvailable(true) })
		err := client.Hold(m.Context(), "r", idle, fencepost.WithWait(time.Second))
		m.want(err == nil, err)
	})
}

func TestNestedRefusalDoesNotClaimThatTheWorkDidNotRun(t *testing.T) {
	eachKind(t, func(m memory, _ string, hold func(func(context.Context) error, ...fencepost.Option) error) {
		m.cluster.Occupy("inner")
		own, invalid := &fs.PathError{Err: m.Hold(m.Context(), "inner", idle)}, m.Hold(m.Context(), "", idle)
		err := hold(func(context.Context) error { return errors.Join(own, invalid, fencepost.ErrClosed) })
		m.want(!errors.Is(err, fencepost.ErrNotAcquired) && strings.Contains(err.Error(), own.Error()), err)
		nested, ok := errors.AsType[*fencepost.NestedError](err)
		m.want(ok && errors.Is(nested.Err, fencepost.ErrNotAcquired), err)
		foundOwn, _ := errors.AsType[*fs.PathError](err)
		foundInvalid, _ := errors.AsType[*fencepost.InvalidError](err)
		m.want(foundOwn == own && foundInvalid == invalid && errors.Is(err, own) && errors.Is(err, fencepost.ErrClosed), err)
	})
}

func TestOtherErrorsOfTheWorkAreUnchanged(t *testing.T) {
	eachKind(t, func(m memory, _ string, hold func(func(context.Context) error, ...fencepost.Option) error) {
		for _, want := range []error{io.EOF, fencepost.ErrClosed, &fencepost.InvalidError{}, &fencepost.CallError{}} {
			err := hold(func(context.Context) error { return want })
			m.want(err == want, err)
		}
	})
}

func TestNestedFailureKeepsTheOwnLoss(t *testing.T) {
	inMemory(t, func(m memory) {
		m.cluster.Occupy("inner")
		err := m.Hold(m.Context(), "outer", func(ctx context.Context, lease *fencepost.Lease) error {
			refusal := m.Hold(ctx, "inner", idle)
			m.Close()
			return fmt.Errorf("%w, %w", refusal, lease.Check())
		})
		m.want(errors.Is(err, fencepost.ErrLost) && errors.Is(err, fencepost.ErrClosed) && !errors.Is(err, fencepost.ErrNotAcquired), err)
	})
}

func TestHandleOutlivesTheContextOfLock(t *testing.T) {
	inMemory(t, func(m memory) {
		ctx, cancel := context.WithCancel(m.Context())
		handle, err := m.Lock(ctx, "r")
		m.want(err == nil, err)
		cancel()
		time.Sleep(time.Minute)
		m.want(handle.Context().Err() == nil && handle.Check() == nil && handle.Token() > 0)
		_, err = m.Lock(m.Context(), "r")
		m.want(errors.Is(err, fencepost.ErrNotAcquired), err)
		for range 2 {
			m.want(handle.Unlock(ctx) == nil)
			m.wantHeld("r", false)
		}
		m.want(handle.Context().Err() != nil && errors.Is(handle.Check(), fencepost.ErrLost))
		m.want(strings.HasSuffix(handle.Check().Error(), "it was released"), handle.Check())
	})
}

func TestHandleReportsALoss(t *testing.T) {
	inMemory(t, func(m memory) {
		handle, _ := m.Lock(m.Context(), "r")
		m.cluster.Revoke("r")
		m.want(errors.Is(context.Cause(handle.Context()), fencepost.ErrLost))
		for range 2 {
			m.want(errors.Is(handle.Unlock(m.Context()), fencepost.ErrLost))
		}
	})
}

func TestEvictedWorkDoesNotReportSuccess(t *testing.T) {
	for _, rest := range []time.Duration{0, time.Minute} { // The release notices it, or a renewal.
		eachKind(t, func(m memory, resource string, hold func(func(context.Context) error, ...fencepost.Option) error) {
			err := hold(func(ctx context.Context) error {
				other := m.cluster.Client()
				ticket, _ := other.TicketOf(ctx, resource, "job")
				_, err := other.ResumeLock(ctx, ticket)
				time.Sleep(rest)
				return err
			}, fencepost.WithOwner("job"))
			loss, ok := errors.AsType[*fencepost.LostError](err)
			m.want(ok && loss.Reason == fencepost.LossSuperseded && loss.Resource == resource, err)
			m.wantHeld(resource, true)
		})
	}
}

func TestSlowLoopSeesTheLatestHolderAndMayClose(t *testing.T) {
	inMemory(t, func(m memory) {
		leader, _ := m.cluster.NewClient(fencepost.Config{Holder: "10.0.0.7:8080"})
		var seen []string
		for current, err := range m.Holders(m.Context(), "r") {
			switch {
			case err != nil:
				m.want(err == fencepost.ErrClosed, err)
				seen = append(seen, "closed")
			case current.Token == 0:
				seen = append(seen, "free")
				m.want(m.Hold(m.Context(), "r", idle) == nil)
				leader.Lock(m.Context(), "r")
				synctest.Wait()
			default:
				seen = append(seen, current.Holder[:strings.LastIndex(current.Holder, ":")])
				m.Close()
			}
		}
		m.want(strings.Join(seen, " ") == "free 10.0.0.7:8080 closed", seen)
	})
}

// A goroutine that is left behind would fail the bubble.
func TestLeavingTheLoopEndsTheWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range fenceposttest.NewIsolatedCluster().Client().Holders(context.Background(), "r") {
			return
		}
		t.Error("there was no value")
	})
}

func TestMovedMaximumCountsFromNowForAllLeases(t *testing.T) {
	for _, atMost := range []time.Duration{0, time.Second} {
		inMemory(t, func(m memory) {
			start := time.Now()
			err := m.HoldAll(m.Context(), []string{"a", "b"}, func(ctx context.Context, group *fencepost.Group) error {
				_, isInvalid := errors.AsType[*fencepost.InvalidError](group.MoveAtMost(0))
				m.want(isInvalid && group.MoveAtMost(math.MaxInt64) == nil)
				for range 8 {
					time.Sleep(400 * time.Millisecond)
					m.want(group.Lease("b").MoveAtMost(500*time.Millisecond) == nil)
				}
				<-ctx.Done()
				m.want(time.Since(start) == 3700*time.Millisecond, time.Since(start))
				m.want(errors.Is(group.MoveAtMost(time.Hour), fencepost.ErrLost))
				time.Sleep(100 * time.Millisecond)
				m.wantHeld("a", false)
				m.wantHeld("b", false)
				return nil
			}, fencepost.WithAtMost(atMost))
			m.want(errors.Is(err, fencepost.ErrLost), err)
		})
	}
}

func (m memory) detach(resource string) string {
	m.Helper()
	handle, _ := m.Lock(m.Context(), resource)
	ticket, err := handle.Detach(m.Context(), time.Minute)
	m.want(err == nil && handle.Unlock(m.Context()) == nil, err)
	return ticket
}

func TestSlotMovesTwiceAheadOfItsWaiter(t *testing.T) {
	inMemory(t, func(m memory) {
		var ticket string
		var tokens []int64
		pass := func(ctx context.Context, lease *fencepost.Lease) (err error) {
			tokens = append(tokens, lease.Token())
			ticket, err = lease.Detach(ctx, time.Minute)
			return err
		}
		m.want(m.HoldSlot(m.Context(), "s", 1, pass) == nil)
		waiter := make(chan error)
		go func() { waiter <- m.Hold(m.Context(), "s/slots/0", idle, fencepost.WithWait(time.Hour)) }()
		for range 2 {
			time.Sleep(59 * time.Second)
			m.want(m.Resume(m.Context(), ticket, pass) == nil)
		}
		m.want(len(tokens) == 3 && tokens[0] < tokens[1] && tokens[1] < tokens[2], tokens)
		start := time.Now()
		m.want(<-waiter == nil && time.Since(start) == time.Minute, time.Since(start))
	})
}

func TestRefusalSaysHowTheTicketHasEnded(t *testing.T) {
	for want, end := range map[fencepost.TicketReason]func(memory, *string){
		fencepost.TicketUsed:     func(m memory, ticket *string) { m.ResumeLock(m.Context(), *ticket) },
		fencepost.TicketReleased: func(m memory, ticket *string) { m.ReleaseTicket(m.Context(), *ticket) },
		fencepost.TicketExpired:  func(memory, *string) { time.Sleep(time.Minute) },
		fencepost.TicketRevoked:  func(m memory, _ *string) { m.cluster.Revoke("r") },
		fencepost.TicketUnknown:  func(_ memory, ticket *string) { *ticket = strings.Replace(*ticket, `"holder":"`, `"holder":"x`, 1) },
	} {
		inMemory(t, func(m memory) {
			ticket := m.detach("r")
			end(m, &ticket)
			_, err := m.ResumeLock(m.Context(), ticket)
			refusal, ok := errors.AsType[*fencepost.TicketRefusedError](err)
			m.want(ok && refusal.Reason == want, err)
			released, err := m.ReleaseTicket(m.Context(), ticket)
			m.want(err == nil && released == (want == fencepost.TicketReleased), want, released, err)
			m.wantHeld("r", want == fencepost.TicketUsed || want == fencepost.TicketUnknown)
		})
	}
}

func TestNestedRefusalOfATicketIsNotThatOfTheOuterOne(t *testing.T) {
	inMemory(t, func(m memory) {
		ticket := m.detach("r")
		err := m.Resume(m.Context(), ticket, func(ctx context.Context, _ *fencepost.Lease) error { return m.Resume(ctx, ticket, idle) })
		_, isRefusal := errors.AsType[*fencepost.TicketRefusedError](err)
		nested, ok := errors.AsType[*fencepost.NestedError](err)
		m.want(ok && errors.Is(nested.Err, fencepost.ErrTicketRefused) && !errors.Is(err, fencepost.ErrTicketRefused) && !isRefusal, err)
	})
}

//go:build go1.26

package fencepost

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

func (f *fake) windowSize() int {
	f.window.mu.Lock()
	defer f.window.mu.Unlock()
	return int(f.window.size)
}

func (f *fake) collapseWindow() {
	p, _ := f.window.enter(f.Context(), laneNew, nil)
	p.leave(signalTimeout, nil)
}

// holdTogether takes different locks, and returns when all holds have succeeded.
func (f *fake) holdTogether(count int, options ...Option) {
	var group sync.WaitGroup
	for n := range count {
		group.Go(func() { f.wantError(f.Hold(f.Context(), fmt.Sprint("job/", n), noWork, options...), nil) })
	}
	group.Wait()
}

// slowDisks completes the calls that need the leader at the end of the next sync.
func slowDisks(sync time.Duration) func(*exchange) {
	return func(e *exchange) {
		if e.method != "Status" {
			e.delay(2*sync - e.at%sync)
		}
	}
}

func TestBurstAtASlowNodeRepeatsNoCallAndKeepsItsQueueShort(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Minute} {
		serve := serveInOrder(15 * ms)
		var longest atomic.Int64
		simulate(t, func(e *exchange) {
			sentAt := time.Now()
			if serve(e); e.at > 20*time.Second && time.Since(sentAt) > time.Duration(longest.Load()) {
				longest.Store(int64(time.Since(sentAt)))
			}
		}, func(f *fake) {
			f.holdTogether(1000, WithWait(wait))
			equal(f, len(f.calls("Acquire")), 1000)
			equal(f, len(f.calls("Release")), 1000)
			between(f, time.Duration(longest.Load()), promptCall, attemptTimeout)
			between(f, f.elapsed(), 30*time.Second, 32*time.Second)
		})
	}
}

func TestFrozenClusterGetsFewCalls(t *testing.T) {
	for _, c := range []struct{ wait, deadline time.Duration }{{0, time.Hour}, {time.Minute, time.Hour}, {0, 100 * ms}} {
		simulate(t, func(e *exchange) {
			if e.method == "Acquire" || e.method == "Withdraw" || e.method == "Status" && e.at > 0 {
				e.delay(8*time.Second - e.at)
			}
		}, func(f *fake) {
			var group sync.WaitGroup
			for n := range 800 {
				group.Go(func() { f.holdWithin(c.deadline, fmt.Sprint("job/", n), WithWait(c.wait)) })
				time.Sleep(10 * ms)
			}
			group.Wait()
			var firstAttempts int
			for _, e := range f.calls("Acquire") {
				if e.at < 8*time.Second && e.acquire().Attempt == 1 {
					firstAttempts++
				}
			}
			between(f, firstAttempts, 1, maxAttempts+10)
		})
	}
}

func TestWindowStaysLargeOnSlowDisks(t *testing.T) {
	for _, isCollapsed := range []bool{false, true} {
		simulate(t, func(e *exchange) {
			if e.at > 0 {
				slowDisks(400 * ms)(e)
			}
		}, func(f *fake) {
			f.holdTogether(10)
			if time.Sleep(ms); isCollapsed {
				f.collapseWindow()
			}
			f.holdTogether(20 * maxAttempts)
			equal(f, len(f.calls("Acquire")), 10+20*maxAttempts)
			// At best, a round of 800 ms for each 128 holds, and one for the last releases.
			between(f, f.elapsed(), 21*800*ms, 29*800*ms)
		})
	}
}

func TestBatchCompletesIfEveryCallTakesLongerThanItsFirstTimeout(t *testing.T) {
	simulate(t, slowDisks(700*ms), func(f *fake) {
		var group sync.WaitGroup
		for range 1000 {
			group.Go(func() { equal(f, f.inspectCode(), codes.OK) })
		}
		group.Wait()
	})
}

func TestHealthyBurstNeedsNoSlowStart(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) { e.delay(10 * ms) }), func(f *fake) {
		f.inspectTogether(maxAttempts)
		equal(f, f.elapsed(), 10*ms)
	})
}

func TestAttemptsAtADeadNodeDoNotDelayTheFailover(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.at > 0 {
			if e.header.Leader.Address = "node:2"; e.node == 1 {
				e.hang()
			}
		}
	}, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		f.keepCalling(2*time.Second, func() { go f.inspectCode() })
		time.Sleep(1150 * ms)
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.elapsed(), 1150*ms)
	})
}

func TestLongAttemptsBlockTheWindowForOnlyASecond(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		f.collapseWindow()
		for range minWindow {
			f.window.enter(f.Context(), laneImmediate, nil)
		}
		f.holdTogether(1)
		equal(f, f.elapsed(), attemptTimeout)
	})
}

func TestReleaseAndSecondCallPassABacklogOfNewHolds(t *testing.T) {
	simulate(t, func(e *exchange) { e.delay(100 * ms) }, func(f *fake) {
		f.collapseWindow()
		time.AfterFunc(ms+100*ms, func() { f.inspectTogether(2000) })
		f.wantError(f.HoldSlot(f.Context(), "s", 1, noWork), nil)
		between(f, f.elapsed(), 400*ms, 700*ms)
	})
}

// The node of 1,000 waiters freezes, and all then get their grants at once.
func TestCollapsedWindowAndSlowDisksCostNoWaiterItsPositionOrGrant(t *testing.T) {
	const waiters, frozenAt, grantedAt = 1000, 10 * time.Second, 15 * time.Second
	setup{config: Config{SingleCalls: true}}.simulate(t, func(e *exchange) {
		switch {
		case e.node == 1 && (e.at >= frozenAt || e.method == "Acquire"):
			e.hang()
		case e.method == "Acquire":
			e.delay(grantedAt - e.at)
			e.grantFromQueue()
		default:
			slowDisks(200 * ms)(e)
		}
	}, func(f *fake) {
		time.AfterFunc(frozenAt, f.collapseWindow)
		time.AfterFunc(grantedAt-ms, f.collapseWindow)
		f.holdTogether(waiters, WithWait(time.Minute))
		equal(f, len(f.calls("Acquire")), 2*waiters)
		between(f, f.last("Acquire").at, frozenAt, frozenAt+1500*ms)
		equal(f, len(f.calls("Renew")), waiters)
		equal(f, f.last("Renew").at, grantedAt)
	})
}

func TestPollsDoNotPassNewHolds(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		h := f.newHold()
		equal(f, h.nextLane(), laneNew)
		equal(f, h.forConcurrentRequest().nextLane(), laneBegun)
		h.yield()
		equal(f, h.nextLane(), laneNew)
	})
}

func TestCallersOfACongestedClientTryDifferentSlots(t *testing.T) {
	simulate(t, func(e *exchange) { e.delay(10 * ms) }, func(f *fake) {
		f.collapseWindow()
		var group sync.WaitGroup
		for range 50 {
			group.Go(func() {
				f.wantError(f.HoldSlot(context.Background(), "s", maxSlots, noWork, WithWait(time.Minute)), nil)
			})
		}
		group.Wait()
		slots := map[string]bool{}
		for _, e := range f.calls("Acquire") {
			slots[e.acquire().Resource] = true
		}
		between(f, len(slots), 5, 50)
		between(f, int(f.last("List").request.(*pb.ListRequest).PageSize), maxSlots+1, 127)
	})
}

func TestSteadyLoadKeepsUpWhenCommitsBecomeSlowerThanTheTimeout(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.at > 2*time.Second && e.method != "Status" {
			e.delay(1100 * ms)
		}
	}, func(f *fake) {
		var group sync.WaitGroup
		for n := range 1500 {
			group.Go(func() { f.wantError(f.holdWithin(20*time.Second, fmt.Sprint("job/", n)), nil) })
			time.Sleep(20 * ms)
		}
		group.Wait()
	})
}

func TestSlowerLinkIsNoCongestion(t *testing.T) {
	var extra atomic.Int64
	setup{latency: func() time.Duration { return 2*ms + time.Duration(extra.Load()) }}.simulate(t, slowDisks(300*ms), func(f *fake) {
		f.holdTogether(1)
		extra.Store(int64(80 * ms))
		f.holdTogether(1000)
		between(f, f.elapsed(), 5*time.Second, 8*time.Second)
	})
}

func TestQuietClientForgetsACollapse(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) { e.delay(300 * ms) }), func(f *fake) {
		f.collapseWindow()
		time.Sleep(congestionMemory)
		f.inspectTogether(maxAttempts)
		equal(f, f.elapsed(), congestionMemory+300*ms)
	})
}

func TestCloseReleasesAllLeasesDespiteACollapse(t *testing.T) {
	simulate(t, on("Release", func(e *exchange) { e.delay(700 * ms) }), func(f *fake) {
		for n := range 1500 {
			go f.Hold(f.Context(), fmt.Sprint("job/", n), workFor(time.Hour), WithTTL(time.Hour))
		}
		time.Sleep(time.Second)
		f.collapseWindow()
		f.Close()
		equal(f, len(f.calls("Release")), 1500)
	})
}

func TestReleaseDoesNotWaitBehindWaitersThatReconnect(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		f.wantError(f.run(func(context.Context, *Lease) error {
			for range 2 * maxWindow {
				f.window.enter(f.Context(), laneImmediate, nil)
			}
			return nil
		}), nil)
		equal(f, f.elapsed(), 0)
	})
}

func TestCandidatesInTheQueueOfTheWindowReportAnOutage(t *testing.T) {
	var reporting sync.Map
	listener := func(e Event) { reporting.Store(e.Resource, e.Kind == EventNotAcquired) }
	setup{config: Config{Listener: listener}}.simulate(t, func(e *exchange) {
		if e.at > 0 {
			e.hang()
		}
	}, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		time.Sleep(ms)
		f.collapseWindow()
		for n := range 50 {
			go f.Lead(f.Context(), fmt.Sprint("job/", n), f.mustNotRun)
		}
		time.Sleep(15 * time.Second)
		for n := range 50 {
			hasReported, _ := reporting.Load(fmt.Sprint("job/", n))
			equal(f, hasReported, any(true))
		}
	})
}

package fencepost

import (
	"context"
	"fmt"
	"strings"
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
	f.takePermit().fail(attemptTimeout, errStalled)
}

func (f *fake) takePermit() *permit {
	p, _ := f.window.enter(f.Context(), laneNew, nil, time.Time{})
	return p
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
			e.header.Congested = true
			if serve(e); e.at > 20*time.Second && time.Since(sentAt) > time.Duration(longest.Load()) {
				longest.Store(int64(time.Since(sentAt)))
			}
		}, func(f *fake) {
			f.holdTogether(1000, WithWait(wait))
			equal(f, len(f.calls("Acquire")), 1000)
			equal(f, len(f.calls("Release")), 1000)
			between(f, time.Duration(longest.Load()), maxQueueingDelay/2, attemptTimeout)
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
			between(f, firstAttempts, 1, nearLimit+10)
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
			f.holdTogether(20 * nearLimit)
			equal(f, len(f.calls("Acquire")), 10+20*nearLimit)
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
		f.inspectTogether(nearLimit)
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
			f.takePermit()
		}
		f.holdTogether(1)
		equal(f, f.elapsed(), attemptTimeout)
	})
}

func TestReleaseAndSecondCallPassABacklogOfNewHolds(t *testing.T) {
	simulate(t, func(e *exchange) { e.delay(100 * ms) }, func(f *fake) {
		f.collapseWindow()
		time.AfterFunc(ms+100*ms, func() { f.inspectTogether(20_000) })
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
		claims := 0
		for _, e := range f.calls("Renew") {
			claims += len(e.request.(*pb.RenewRequest).Items)
		}
		equal(f, claims, waiters)
		equal(f, f.last("Renew").at, grantedAt+claimGatherTime)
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

func TestLimitGrowsWithTheLatency(t *testing.T) {
	for latency, rounds := range map[time.Duration]time.Duration{5 * ms: 16, 40 * ms: 4, 500 * ms: 2} {
		simulate(t, on("Inspect", func(e *exchange) { e.delay(latency) }), func(f *fake) {
			f.inspectTogether(1)
			f.inspectTogether(2 * farLimit)
			equal(f, f.elapsed(), (1+rounds)*latency)
		})
	}
}

func TestOneStallDoesNotSlowADistantClientsNextBurst(t *testing.T) {
	setup{latency: func() time.Duration { return 200 * ms }}.simulate(t, func(e *exchange) {
		if e.at > 5*time.Second && e.at < 6500*ms {
			e.delay(6500*ms - e.at)
		}
	}, func(f *fake) {
		f.holdTogether(1)
		time.Sleep(5*time.Second - f.elapsed())
		f.holdTogether(1)
		time.Sleep(5 * time.Second)
		began := f.elapsed()
		f.holdTogether(100)
		equal(f, f.elapsed()-began, 400*ms)
	})
}

func TestWaitersDoNotDelayAFreeLock(t *testing.T) {
	for _, roundTrip := range []time.Duration{2 * ms, 200 * ms} {
		setup{latency: func() time.Duration { return roundTrip }}.simulate(t, on("Acquire", func(e *exchange) {
			if e.acquire().Resource == "busy" {
				e.hang()
			}
		}), func(f *fake) {
			f.holdTogether(1)
			for range 1000 {
				go f.Hold(f.Context(), "busy", f.mustNotRun, WithWait(time.Hour))
			}
			time.Sleep(ms)
			began := f.elapsed()
			f.holdTogether(1, WithWait(time.Minute))
			handshake := 2 * roundTrip // of its extra connection
			between(f, f.elapsed()-began, 2*roundTrip, 2*roundTrip+max(handshake, 200*ms))
		})
	}
}

func TestWaitersKeepTheirPermitsAtANodeWithABacklog(t *testing.T) {
	simulate(t, func(e *exchange) {
		if state, ok := e.response.(*pb.StatusResponse); ok {
			state.Backlog, e.header.Congested = 100, true
		} else if e.method == "Acquire" {
			e.hang()
		}
	}, func(f *fake) {
		for range 1000 {
			go f.Hold(f.Context(), "busy", f.mustNotRun, WithWait(time.Hour))
		}
		time.Sleep(backlogAcceptTime - ms)
		equal(f, len(f.calls("Acquire")), nearLimit)
		between(f, len(f.calls("Status")), 5, 11) // The main and the extra connection each ask.
	})
}

func TestWaiterPostponesNoTimeoutInAnOutage(t *testing.T) {
	simulate(t, func(e *exchange) {
		if state, ok := e.response.(*pb.StatusResponse); ok {
			state.InTouch = false
		} else if e.delay(900 * ms); e.err == nil {
			e.failFor("NO_LEADER", codes.Unavailable, map[string]string{"effect": "none"})
		}
	}, func(f *fake) {
		f.keepCalling(5*time.Second, func() { go f.Hold(f.Context(), "busy", f.mustNotRun, WithWait(time.Hour)) })
		var group sync.WaitGroup
		for n := range 1000 {
			group.Go(func() {
				equal(f, IsTemporary(f.Hold(f.Context(), fmt.Sprint("job/", n), f.mustNotRun, WithTimeout(3*time.Second))), true)
			})
		}
		group.Wait()
		between(f, f.elapsed(), 3*time.Second, 3*time.Second+cancelGrace)
	})
}

func TestBatchKeepsItsWindowIfTheDisksTurnSlowerThanTheTimeout(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.at > 0 {
			slowDisks(1200 * ms)(e)
		}
	}, func(f *fake) {
		f.holdTogether(1)
		time.Sleep(ms)
		f.holdTogether(500)
		between(f, f.elapsed(), 0, 30*time.Second)
	})
}

func TestScheduledJobPassesABatch(t *testing.T) {
	simulate(t, serveInOrder(15*ms), func(f *fake) {
		go f.inspectTogether(5000)
		time.Sleep(time.Second)
		f.wantError(f.run(noWork, WithAtLeast(time.Minute)), nil)
		between(f, f.elapsed(), time.Second, 8*time.Second)
	})
}

func TestScheduledJobIsNotSentAfterItsMinimum(t *testing.T) {
	for minimum, latest := range map[time.Duration]time.Duration{time.Second: 10 * time.Second, 30 * time.Second: 30 * time.Second} {
		simulate(t, func(e *exchange) {
			if e.method == "Acquire" && e.number > 1 {
				e.delay(900 * ms)
			}
		}, func(f *fake) {
			f.holdTogether(1)
			var group sync.WaitGroup
			var unsent atomic.Int64
			for n := range 5000 {
				group.Go(func() {
					if err := f.Hold(f.Context(), fmt.Sprint("job/", n), noWork, WithAtLeast(minimum)); err != nil {
						equal(f, IsTemporary(err), true)
						if strings.HasSuffix(err.Error(), "start fewer holds at once") {
							unsent.Add(1)
						}
					}
				})
			}
			group.Wait()
			between(f, f.last("Acquire").at, latest-time.Second, latest)
			equal(f, int(unsent.Load()), 5001-len(f.calls("Acquire")))
		})
	}
}

func TestOnlyTheFirstRequestOfAScheduledJobHasALatestTime(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) {
		if e.delay(900 * ms); e.acquire().Resource == "leader" && e.at < time.Minute {
			e.recall()
		}
	}), func(f *fake) {
		var names []string
		for n := range 20 {
			names = append(names, fmt.Sprint("job/", n))
		}
		f.wantError(f.HoldAll(f.Context(), names, func(context.Context, *Group) error { return nil }, WithAtLeast(time.Second)), nil)
		f.wantError(f.Lead(f.Context(), "leader", noWork, WithAtLeast(time.Second)), nil)
		equal(f, len(f.calls("Withdraw")), 0)
	})
}

func TestQuietClientForgetsAnOutage(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) { e.delay(300 * ms) }), func(f *fake) {
		f.collapseWindow()
		time.Sleep(failureMemory)
		f.inspectTogether(nearLimit)
		equal(f, f.elapsed(), failureMemory+300*ms)
	})
}

func TestCallersThatGiveUpCannotFloodANodeWithABacklog(t *testing.T) {
	simulate(t, func(e *exchange) {
		if state, ok := e.response.(*pb.StatusResponse); ok {
			state.Backlog, e.header.Congested = 100, true
		} else {
			e.hang()
		}
	}, func(f *fake) {
		for range 5000 {
			ctx, cancel := context.WithTimeout(f.Context(), 50*ms)
			defer cancel()
			go f.Inspect(ctx, "r")
			time.Sleep(ms)
		}
		between(f, len(f.calls("Inspect")), nearLimit, 5*nearLimit)
	})
}

func TestReleasesAloneGrowTheWindowAtACongestedNode(t *testing.T) {
	simulate(t, on("Release", func(e *exchange) {
		e.header.Congested = true
		e.delay(200 * ms)
	}), func(f *fake) {
		time.AfterFunc(time.Second-ms, f.collapseWindow)
		var group sync.WaitGroup
		for n := range 500 {
			group.Go(func() { f.wantError(f.Hold(f.Context(), fmt.Sprint("job/", n), workFor(time.Second)), nil) })
		}
		group.Wait()
		between(f, f.elapsed(), 2*time.Second, 3*time.Second)
	})
}

func TestFailuresAreRetriedAtThePaceOfTheWindow(t *testing.T) {
	refuse := func(e *exchange) { e.fail(codes.Unavailable, nil) }
	for _, fail := range []func(*exchange){(*exchange).overload, refuse} {
		simulate(t, on("Inspect", fail), func(f *fake) {
			f.inspectTogether(1000)
			between(f, len(f.calls("Inspect")), 400, 1000)
			equal(f, f.elapsed(), 10*time.Second)
		})
	}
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

func TestBatchFindsTheTimeoutThatACongestedClusterNeeds(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.header.Congested = true; e.at > 0 && e.method != "Status" {
			e.delay(1500 * ms)
		}
	}, func(f *fake) {
		f.inspectTogether(1)
		time.Sleep(ms)
		var group sync.WaitGroup
		for range 200 {
			group.Go(func() { equal(f, f.inspectCode(), codes.OK) })
		}
		group.Wait()
	})
}

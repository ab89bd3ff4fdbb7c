package fencepost

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var (
	pinnedID = strings.Repeat("a", 32)
	pinned   = setup{config: Config{ClusterID: pinnedID}}
)

// repairedAt lets these nodes answer for another cluster from start to end, and then as repaired says. Their Status is
// late, so the first call of a client that also has a correct endpoint succeeds.
func repairedAt(start, end time.Duration, nodes []int, repaired func(*exchange)) func(*exchange) {
	return func(e *exchange) {
		e.header.ClusterId = pinnedID
		switch {
		case !slices.Contains(nodes, e.node) || e.at < start:
		case e.at >= end:
			repaired(e)
		default:
			if e.header.ClusterId = "other"; e.method == "Status" {
				e.delay(10 * ms)
			}
		}
	}
}

func answersAgain(*exchange) {}

func (f *fake) provokeConflict() {
	f.Helper()
	f.inspectCode()
	time.Sleep(100 * ms)
	equal(f, f.inspectCode(), codes.FailedPrecondition)
}

func TestFirstCallAfterAConflictSucceeds(t *testing.T) {
	addresses := setup{config: Config{Endpoints: []string{"192.0.2.1:1", "192.0.2.1:2", "192.0.2.1:3"}}}
	addresses.lookup = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	for endpoints, s := range map[string]setup{"addresses": addresses, "names": {}, "one name": oneName(allNodes)} {
		for repair, repaired := range map[string]func(*exchange){
			"returns":    answersAgain,
			"freezes":    (*exchange).hang,
			"is off":     func(e *exchange) { e.err = status.Error(codes.Unavailable, "connection refused") },
			"is forming": func(e *exchange) { e.header.ClusterId = "" },
		} {
			for conflict, c := range map[string]struct {
				start time.Duration
				nodes []int
			}{"one at first": {0, []int{1}}, "all at first": {0, []int{1, 2, 3}}, "all later": {time.Second, []int{1, 2, 3}}} {
				t.Run(fmt.Sprint(endpoints, ", ", conflict, ", ", repair), func(t *testing.T) {
					s.config.ClusterID = pinnedID
					s.simulate(t, repairedAt(c.start, 10*time.Second, c.nodes, func(e *exchange) {
						if e.node == 1 {
							repaired(e)
						}
					}), func(f *fake) {
						f.inspectCode()
						time.Sleep(c.start)
						f.provokeConflict()
						time.Sleep(5 * time.Second)
						equal(f, f.inspectCode(), codes.FailedPrecondition)
						asked := len(f.calls("Status"))
						time.Sleep(time.Minute)
						equal(f, len(f.calls("Status")), asked)
						started := f.elapsed()
						f.wantError(f.run(noWork), nil)
						between(f, f.last("Acquire").at-started, 0, 1200*ms)
						equal(f, len(f.calls("Acquire")), 1)
					})
				})
			}
		}
	}
}

func TestConflictIsCheckedOnceASecondAtItsNodes(t *testing.T) {
	pinned.simulate(t, repairedAt(0, time.Hour, []int{3}, answersAgain), func(f *fake) {
		f.provokeConflict()
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for range 50 {
					equal(f, f.inspectCode(), codes.FailedPrecondition)
					time.Sleep(100 * ms)
				}
			})
		}
		callers.Wait()
		checks := f.calls("Status")[3:]
		between(f, len(checks), 4, 5)
		for _, e := range checks {
			equal(f, e.node, 3)
		}
	})
}

func TestOnlyAConflictAtTheFirstContactLastsUntilItsLastNodeHasLeft(t *testing.T) {
	for _, start := range []time.Duration{0, time.Second} {
		pinned.simulate(t, repairedAt(start, 5*time.Second, []int{1, 2, 3}, func(e *exchange) {
			if e.node == 3 && e.at < 15*time.Second {
				e.header.ClusterId = "other"
				e.delay(500 * ms)
			}
		}), func(f *fake) {
			f.inspectCode()
			time.Sleep(start)
			f.provokeConflict()
			time.Sleep(10 * time.Second)
			if start == 0 {
				f.wantText(f.run(f.mustNotRun), "node:3 (192.0.2.1:3) belongs to cluster other")
			} else {
				f.wantError(f.run(noWork), nil)
			}
			time.Sleep(10 * time.Second)
			f.wantError(f.run(noWork), nil)
		})
	}
}

func TestFrozenNodeLeavesAConflictDespiteShortTimeouts(t *testing.T) {
	pinned.simulate(t, repairedAt(0, time.Second, []int{3}, (*exchange).hang), func(f *fake) {
		f.provokeConflict()
		time.Sleep(time.Minute)
		for _, want := range []error{context.DeadlineExceeded, context.DeadlineExceeded, nil} {
			ctx, cancel := context.WithTimeout(f.Context(), 400*ms)
			f.wantError(f.Hold(ctx, "r", noWork), want)
			cancel()
		}
	})
}

func TestRenewalsAndReleasesDoNotWaitForTheCheckOfAConflict(t *testing.T) {
	pinned.simulate(t, repairedAt(0, time.Second, []int{3}, (*exchange).hang), func(f *fake) {
		f.wantError(f.run(func(context.Context, *Lease) error {
			time.Sleep(1500 * ms)
			go f.inspectCode()
			time.Sleep(700 * ms)
			return nil
		}), nil)
		equal(f, len(f.calls("Renew")), 2)
		equal(f, f.elapsed(), 2200*ms)
	})
}

func TestConflictEndsWhenDNSDropsItsAddress(t *testing.T) {
	s := oneName(func(_ context.Context, at time.Duration) ([]string, error) {
		if at < 5*time.Second {
			return addressesOf(1), nil
		}
		return addressesOf(2), nil
	})
	s.config.ClusterID = pinnedID
	s.simulate(t, repairedAt(time.Second, time.Hour, []int{1}, answersAgain), func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		time.Sleep(2 * time.Second)
		f.provokeConflict()
		time.Sleep(time.Minute)
		equal(f, f.inspectCode(), codes.OK)
	})
}

func TestNewWorkSkipsANodeUntilItAnswersForThePinnedCluster(t *testing.T) {
	var thirdID atomic.Value // It is frozen if this is empty.
	var othersFail atomic.Bool
	thirdID.Store("other")
	pinned.simulate(t, func(e *exchange) {
		if e.header.ClusterId = pinnedID; e.node != 3 {
			if othersFail.Load() {
				e.fail(codes.Unavailable, nil)
			}
		} else if e.header.ClusterId = thirdID.Load().(string); e.header.ClusterId == "" {
			e.hang()
		}
	}, func(f *fake) {
		f.provokeConflict()
		thirdID.Store("")
		time.Sleep(2 * time.Second)
		equal(f, f.inspectCode(), codes.OK)

		thirdID.Store("other")
		othersFail.Store(true)
		f.wantText(f.run(f.mustNotRun), pinAdvice)
		equal(f, slices.ContainsFunc(f.calls("Acquire"), func(e *exchange) bool { return e.node == 3 }), false)

		thirdID.Store(pinnedID)
		time.Sleep(2 * time.Second)
		f.wantError(f.run(noWork), nil)
		equal(f, f.last("Acquire").node, 3)
	})
}

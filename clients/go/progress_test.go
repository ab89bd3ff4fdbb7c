package fencepost

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// keepCalling makes a call every 100 ms, until a time.
func (f *fake) keepCalling(until time.Duration, call func()) {
	go func() {
		for time.Sleep(100 * ms); f.elapsed() < until; time.Sleep(100 * ms) {
			call()
		}
	}()
}

// keepCompleting makes single calls, which scripts for Inspect and Acquire do not affect.
func (f *fake) keepCompleting(until time.Duration) {
	f.keepCalling(until, func() {
		f.call(context.Background(), callOptions{deadline: deadlineIn(time.Second)}, func(ctx context.Context, conn *connection) (response, error) {
			return conn.List(ctx, &pb.ListRequest{})
		})
	})
}

// wantNodesOf compares the node of each call of a method.
func (f *fake) wantNodesOf(method string, want ...int) {
	f.Helper()
	var got []int
	for _, e := range f.calls(method) {
		got = append(got, e.node)
	}
	equal(f, fmt.Sprint(method, got), fmt.Sprint(method, want))
}

func (f *fake) wantOnlyAt(method string, node int) {
	f.Helper()
	for _, e := range f.calls(method) {
		equal(f, e.node, node)
	}
}

func hangFirst(method string) func(*exchange) {
	return func(e *exchange) {
		if e.is(method, 1) {
			e.hang()
		}
	}
}

// retryDelay returns the time between the last two calls of a method.
func (f *fake) retryDelay(method string) time.Duration {
	calls := f.calls(method)
	return calls[len(calls)-1].at - calls[len(calls)-2].at
}

func TestTimeoutOfNewWorkFollowsTheLastCall(t *testing.T) {
	for _, c := range []struct{ gap, pause, want time.Duration }{
		{100 * ms, 0, 1000 * ms}, {600 * ms, 0, 1200 * ms}, {900 * ms, latencyMemory - ms, 1800 * ms}, {900 * ms, latencyMemory, 1000 * ms},
	} {
		simulate(t, on("Inspect", func(e *exchange) { e.delay(map[int]time.Duration{1: c.gap, 2: time.Hour}[e.number]) }), func(f *fake) {
			equal(f, f.inspectCode(), codes.OK)
			time.Sleep(c.pause)
			equal(f, f.inspectCode(), codes.OK)
			between(f, f.retryDelay("Inspect"), c.want, c.want+minPause)
		})
	}
}

func TestUrgentCallsLeaveANodeThatWasSlowAndIsDead(t *testing.T) {
	for method, want := range map[string]time.Duration{"Renew": testTTL / 6, "Release": 1800 * ms} {
		simulate(t, func(e *exchange) {
			if hangFirst(method)(e); e.method == "Acquire" {
				e.delay(450 * ms)
			} else if e.method == "Inspect" || e.method == "Renew" && method != "Renew" {
				e.delay(900 * ms)
			}
		}, func(f *fake) {
			f.wantError(f.run(func(context.Context, *Lease) error {
				equal(f, f.inspectCode(), codes.OK)
				time.Sleep(600 * ms)
				return nil
			}), nil)
			between(f, f.retryDelay(method), want, want+minPause)
		})
	}
}

func TestWaitDoesNotMakeANodeSeemSlow(t *testing.T) {
	simulate(t, func(e *exchange) {
		if hangFirst("Inspect")(e); e.method == "Acquire" {
			e.delay(3 * time.Second)
		}
	}, func(f *fake) {
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		equal(f, f.inspectCode(), codes.OK)
		between(f, f.retryDelay("Inspect"), attemptTimeout, attemptTimeout+minPause)
	})
}

func TestRequestIsNotRepeatedWhileItsNodeCompletesCalls(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) { e.delay(4 * time.Second) }), func(f *fake) {
		f.keepCompleting(5 * time.Second)
		equal(f, f.inspectCode(), codes.OK)
		f.wantNodesOf("Inspect", 1)
	})
}

func TestAttemptEndsOneTimeoutAfterTheLastCompletion(t *testing.T) {
	simulate(t, hangFirst("Inspect"), func(f *fake) {
		f.keepCompleting(1950 * ms)
		equal(f, f.inspectCode(), codes.OK)
		f.wantNodesOf("Inspect", 1, 2)
		between(f, f.last("Inspect").at, 2900*ms, 2900*ms+minPause)
	})
}

func TestStuckNewWorkIsRepeatedAtANodeThatCompletesOtherCalls(t *testing.T) {
	for isBalancer, want := range map[bool]time.Duration{false: maxSlowTimeout, true: attemptTimeout} {
		simulate(t, func(e *exchange) {
			if e.members("node", 1, 2, 3); isBalancer && e.method == "List" {
				e.header.NodeId = uint64(1 + e.number%2)
			}
			hangFirst("Inspect")(e)
		}, func(f *fake) {
			f.keepCompleting(6 * time.Second)
			equal(f, f.inspectCode(), codes.OK)
			f.wantNodesOf("Inspect", 1, 1)
			between(f, f.retryDelay("Inspect"), want, want+minPause)
			equal(f, f.dials.Load(), 3)
			equal(f, f.windowSize(), openWindow)
		})
	}
}

// The completed calls may come from the only other node behind a load balancer.
func TestStuckClaimAndReleaseMoveOnDespiteCompletedCalls(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.is("Renew", 1) || e.is("Release", 1) {
			e.hang()
		} else if e.method == "Acquire" {
			e.grantFromQueue()
		}
	}, func(f *fake) {
		f.keepCompleting(3 * time.Second)
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		between(f, f.retryDelay("Renew"), urgentTimeout, urgentTimeout+minPause)
		between(f, f.retryDelay("Release"), attemptTimeout, attemptTimeout+minPause)
	})
}

func TestConcurrentCallsReportThatThereIsNoLeader(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) {
		deadline, _ := e.ctx.Deadline()
		if e.delay(min(2*time.Second, time.Until(deadline)-20*ms)); e.err == nil {
			e.failFor("NO_LEADER", codes.Unavailable, map[string]string{"effect": "none"})
		}
	}), func(f *fake) {
		var group sync.WaitGroup
		for range 50 {
			group.Go(func() { equal(f, f.inspectCode(), codes.Unavailable) })
		}
		group.Wait()
	})
}

func TestCallsReturnOnlyToABusyLeader(t *testing.T) {
	for _, c := range []struct {
		delay                  time.Duration
		isCongested, isInTouch bool
		want                   int
	}{{0, false, true, 2}, {0, true, false, 2}, {0, true, true, 1}, {urgentTimeout, false, true, 1}} {
		simulate(t, func(e *exchange) {
			if hangFirst("Inspect")(e); e.method == "Status" && e.at > 0 {
				e.response.(*pb.StatusResponse).InTouch, e.header.Congested = c.isInTouch, c.isCongested
				e.delay(c.delay)
			}
		}, func(f *fake) {
			for range 3 {
				equal(f, f.inspectCode(), codes.OK)
				time.Sleep(500 * ms)
			}
			equal(f, f.last("Inspect").node, c.want)
		})
	}
}

func TestRenewalLeavesASlowNodeWithoutMovingOtherCalls(t *testing.T) {
	simulate(t, hangFirst("Renew"), func(f *fake) {
		f.keepCompleting(3 * time.Second)
		f.wantError(f.run(workFor(2800*ms)), nil)
		f.wantNodesOf("Renew", 1, 2, 1)
		f.wantOnlyAt("List", 1)
	})
}

func TestSilentFollowerCausesNoSearchWhileTheLeaderCompletesCalls(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.members("node", 1, 2, 3); e.method == "Renew" && e.number <= 2 {
			e.hang()
		}
	}, func(f *fake) {
		f.keepCompleting(3 * time.Second)
		f.wantError(f.run(workFor(2800*ms)), nil)
		f.wantNodesOf("Renew", 1, 2, 3)
		equal(f, f.router.members.askedAt.Load(), nil)
	})
}

func TestTimeoutKeepsOnlyAStreamThatCompletesCalls(t *testing.T) {
	for _, isOnStream := range []bool{true, false} {
		oneNode.simulate(t, onStreamed("late", func(*exchange) { time.Sleep(7 * time.Second) }), func(f *fake) {
			f.openStream()
			if isOnStream {
				f.keepCalling(8*time.Second, func() { f.run(noWork) })
			} else {
				f.keepCompleting(8 * time.Second)
			}
			f.wantError(f.Hold(f.Context(), "late", noWork), nil)
			time.Sleep(4 * time.Second)
			equal(f, f.stream(1).ended() == never, isOnStream)
		})
	}
}

// slowProbes delays the probes at node 1, where the first Acquire waits for 8 s.
func slowProbes(delay time.Duration) func(*exchange) {
	return func(e *exchange) {
		if e.is("Acquire", 1) {
			e.delay(8 * time.Second)
		} else if e.method == "Status" && e.node == 1 && e.at > 0 {
			e.delay(delay)
		}
	}
}

func TestLateProbeCancelsNoWaiterWhileTheNodeCompletesCalls(t *testing.T) {
	simulate(t, slowProbes(2*time.Second), func(f *fake) {
		f.keepCompleting(9 * time.Second)
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		f.wantNodesOf("Acquire", 1)
	})
}

func TestWaiterLeavesOnceTheNodeCompletesNoMoreCalls(t *testing.T) {
	simulate(t, slowProbes(time.Hour), func(f *fake) {
		f.keepCompleting(1950 * ms)
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		f.wantNodesOf("Acquire", 1, 2)
		between(f, f.last("Acquire").at, 2500*ms, 2500*ms+minPause)
	})
}

func TestCompletedCallsExcuseNoProbeBehindALoadBalancer(t *testing.T) {
	simulate(t, func(e *exchange) {
		if slowProbes(time.Hour)(e); e.method == "List" {
			e.header.NodeId = uint64(1 + e.number%2)
		}
	}, func(f *fake) {
		f.keepCompleting(9 * time.Second)
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		f.wantNodesOf("Acquire", 1, 2)
		between(f, f.last("Acquire").at-probeInterval, urgentTimeout, urgentTimeout+minPause)
	})
}

// The completed calls may come from the only other node behind a load balancer.
func TestProbeWithoutAnAnswerFailsDespiteCompletedCalls(t *testing.T) {
	simulate(t, slowProbes(time.Hour), func(f *fake) {
		f.keepCompleting(9 * time.Second)
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		f.wantNodesOf("Acquire", 1, 2)
		between(f, f.last("Acquire").at-probeInterval, maxSlowTimeout, maxSlowTimeout+minPause)
	})
}

func TestWaiterStaysAtALeaderThatAnswersItsProbesLate(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.is("Acquire", 1) {
			e.delay(8 * time.Second)
		} else if e.method == "Status" && e.at > 0 {
			e.header.NodeId, e.header.Leader.NodeId, e.header.Congested = uint64(e.node), 1, true
			e.delay(min(e.at/2, 1500*ms))
		}
	}, func(f *fake) {
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		f.wantNodesOf("Acquire", 1)
	})
}

func TestLateProbeBeforeAFreezeCostsNoPositionAndNoGrant(t *testing.T) {
	const frozenAt = 3450 * ms
	for _, isGranted := range []bool{false, true} {
		simulate(t, func(e *exchange) {
			switch {
			case e.node == 1 && e.at >= frozenAt, e.is("Acquire", 1) && !isGranted:
				e.hang()
			case e.is("Acquire", 1):
				e.delay(frozenAt - e.at)
				e.grantFromQueue()
			case e.method == "Status" && e.node == 1 && e.at >= 3*time.Second:
				e.header.Congested = true
				e.delay(frozenAt - ms - e.at)
			}
		}, func(f *fake) {
			f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
			if isGranted {
				between(f, f.retryDelay("Renew"), urgentTimeout, urgentTimeout+minPause)
			} else {
				between(f, f.last("Acquire").at-frozenAt, time.Second, 1500*ms)
			}
		})
	}
}

func TestAcquireLeavesAFrozenStreamBehindALoadBalancer(t *testing.T) {
	oneNode.simulate(t, func(e *exchange) {
		if e.header.NodeId = uint64(1 + e.number%2); e.stream == 1 && e.at >= 5*time.Second {
			e.hang()
		}
	}, func(f *fake) {
		f.openStream()
		for n := range 3 { // Their renewals reach the other nodes.
			go f.Hold(f.Context(), fmt.Sprint("long/", n), workFor(time.Minute), WithTTL(2*time.Second))
			time.Sleep(200 * ms)
		}
		time.Sleep(5 * time.Second)
		f.wantError(f.holdWithin(1600*ms, "r"), nil)
	})
}

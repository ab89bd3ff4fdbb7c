//go:build go1.26

package fencepost

import (
	"context"
	"fmt"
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

// timeoutOf returns the time that the client has given the attempt.
func (f *fake) timeoutOf(e *exchange) time.Duration {
	deadline, _ := e.ctx.Deadline()
	return deadline.Sub(f.start) - e.at
}

func hangFirst(method string) func(*exchange) {
	return func(e *exchange) {
		if e.is(method, 1) {
			e.hang()
		}
	}
}

func TestTimeoutOfNewWorkFollowsTheNode(t *testing.T) {
	delays := []time.Duration{100 * ms, 900 * ms, 3000 * ms, 600 * ms, 600 * ms, 0}
	simulate(t, on("Inspect", func(e *exchange) { e.delay(delays[min(e.number, len(delays))-1]) }), func(f *fake) {
		for i, want := range []time.Duration{1000 * ms, 1000 * ms, 3600 * ms, 5000 * ms, 2400 * ms, 1000 * ms} {
			if i == len(delays)-1 {
				time.Sleep(paceMemory)
			}
			equal(f, f.inspectCode(), codes.OK)
			equal(f, f.timeoutOf(f.last("Inspect")), want)
		}
	})
}

func TestUrgentCallsKeepTheirTimeoutsAtASlowNode(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) { e.delay(900 * ms) }), func(f *fake) {
		f.wantError(f.run(workFor(time.Second)), nil)
		equal(f, f.timeoutOf(f.last("Renew")), testTTL/6)
		equal(f, f.timeoutOf(f.last("Release")), attemptTimeout)
	})
}

func TestWaitDoesNotMakeANodeSeemSlow(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) { e.delay(3 * time.Second) }), func(f *fake) {
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.timeoutOf(f.last("Inspect")), attemptTimeout)
	})
}

func TestNewWorkStaysAtANodeThatCompletesOtherCalls(t *testing.T) {
	simulate(t, func(e *exchange) {
		e.members("node", 1, 2, 3)
		hangFirst("Inspect")(e)
	}, func(f *fake) {
		f.keepCompleting(950 * ms)
		equal(f, f.inspectCode(), codes.OK)
		f.wantNodesOf("Inspect", 1, 1)
		equal(f, f.timeoutOf(f.last("Inspect")), paceFactor*attemptTimeout)
		time.Sleep(time.Second)
		equal(f, f.dials.Load(), 3)
		equal(f, len(f.calls("Status")), 3)
	})
}

func TestOldCompletionExcusesNoTimeout(t *testing.T) {
	simulate(t, hangFirst("Inspect"), func(f *fake) {
		f.keepCompleting(450 * ms)
		equal(f, f.inspectCode(), codes.OK)
		f.wantNodesOf("Inspect", 1, 2)
	})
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
		oneNode.simulate(t, onStreamed("late", func(*exchange) { time.Sleep(3 * time.Second) }), func(f *fake) {
			f.openStream()
			if isOnStream {
				f.keepCalling(4*time.Second, func() { f.run(noWork) })
			} else {
				f.keepCompleting(4 * time.Second)
			}
			f.wantError(f.Hold(f.Context(), "late", noWork), nil)
			time.Sleep(4 * time.Second)
			equal(f, f.stream(1).ended() == never, isOnStream)
		})
	}
}

func TestSlowCompletionKeepsNodeAndStreamForFourTimesItsDuration(t *testing.T) {
	for pause, isExcused := range map[time.Duration]bool{0: true, 1500 * ms: false} {
		simulate(t, func(e *exchange) {
			if e.method == "Release" && e.at == ms {
				e.delay(600 * ms)
			}
			onStreamed("late", func(*exchange) { time.Sleep(1200 * ms) })(e)
		}, func(f *fake) {
			f.openStream()
			time.Sleep(ms)
			f.wantError(f.run(noWork), nil)
			time.Sleep(pause)
			f.wantError(f.Hold(f.Context(), "late", noWork), nil)
			time.Sleep(2 * time.Second)
			equal(f, f.last("Acquire").node == 1, isExcused)
			equal(f, f.stream(1).ended() == never, isExcused)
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

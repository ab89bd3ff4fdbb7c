package fencepost

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// wantEvents compares all events until Close, each as its kind, resource or node, and duration. "!" is an error.
func wantEvents(t *testing.T, script func(*exchange), test func(*fake), want ...string) {
	t.Helper()
	var got []string
	setup{config: Config{Listener: func(e Event) {
		text := fmt.Sprint(e.Kind, " ", e.Resource, e.Node, " ", e.Duration.Round(100*ms))
		if e.Error != nil {
			text += "!"
		}
		got = append(got, text)
		equal(t, e.Token == testToken && e.TTL >= testTTL, e.Kind != EventNotAcquired && e.Kind != EventNodeChanged)
	}}}.simulate(t, script, func(f *fake) {
		test(f)
		f.Close()
		equal(f, strings.Join(got, ", "), strings.Join(want, ", "))
	})
}

func TestEventsOfAHoldOmitItsFirstAndLastRenewal(t *testing.T) {
	wantEvents(t, on("Acquire", func(e *exchange) { e.delay(4 * time.Second) }), func(f *fake) {
		f.wantError(f.run(workFor(1500*ms), WithWait(time.Minute), WithAtLeast(testTTL)), nil)
	}, "acquired r 4s", "renewed r 1.9s", "released r 1.5s")
}

func TestFailedRenewalIsHeardBeforeTheLoss(t *testing.T) {
	wantEvents(t, on("Renew", func(e *exchange) {
		if e.response = renewalEnded(pb.EndedHow_ENDED_HOW_REVOKED); e.number == 1 {
			e.hang()
		}
	}), func(f *fake) {
		f.wantError(f.run(workFor(time.Hour)), ErrLost)
	}, "acquired r 0s", "renewal_failed r 1.4s!", "node_changed 192.0.2.1:2 0s", "lost r 1.5s!")
}

func TestCloseEndsTheEventsOfHoldersAndWaiters(t *testing.T) {
	wantEvents(t, on("Acquire", func(e *exchange) {
		if e.number > 1 {
			e.hang()
		}
	}), func(f *fake) {
		_, err := f.Lock(f.Context(), "held")
		f.wantError(err, nil)
		go f.Lead(f.Context(), "r", f.mustNotRun)
		time.Sleep(time.Second)
	}, "acquired held 0s", "not_acquired r 1s!", "lost held 1s!")
}

func TestNotAcquiredNamesWhatTheCallerAskedFor(t *testing.T) {
	wantEvents(t, on("Acquire", func(e *exchange) {
		if resource := e.acquire().Resource; resource != "a" && resource != "s/slots/queue" {
			e.refuse()
		}
	}), func(f *fake) {
		wantInvalid(f, f.run(nil), "work")
		f.wantError(f.runGroup(f.Context(), nil), ErrNotAcquired)
		f.wantError(f.runSlot(f.mustNotRun, 2*time.Second), ErrNotAcquired)
		ctx, cancel := context.WithCancel(f.Context())
		cancel()
		f.wantError(f.Hold(ctx, "r", f.mustNotRun), context.Canceled)
	}, "acquired a 0s", "not_acquired b 0s", "released a 0s", "not_acquired s 2s", "not_acquired r 0s!")
}

func TestBrokenListenerStopsNoRenewalAndHearsTheRest(t *testing.T) {
	count := recordLog(t)
	for _, fail := range []func(){runtime.Goexit, func() { panic("bug") }} {
		var heard atomic.Int64
		setup{config: Config{Listener: func(Event) { heard.Add(1); fail() }}}.simulate(t, nil, func(f *fake) {
			f.wantError(f.run(workFor(70500*ms)), nil)
		})
		equal(t, heard.Load(), 72)
	}
	equal(t, count("the listener has panicked", "bug"), 2)
}

func TestBlockedListenerHasABoundedQueueAndDelaysCloseByASecond(t *testing.T) {
	count, heard := recordLog(t), 0
	setup{config: Config{Listener: func(Event) {
		if heard++; heard == 1 {
			time.Sleep(30 * time.Second)
		}
	}}}.simulate(t, nil, func(f *fake) {
		f.wantError(f.run(workFor(10*time.Second)), nil)
		for range maxEvents {
			f.events.report(Event{})
		}
		f.Close()
		equal(f, f.elapsed(), 11*time.Second)
	})
	equal(t, heard, 1+maxEvents)
	equal(t, count("dropping events"), 1)
}

func TestListenerMayCloseTheClient(t *testing.T) {
	var client *Client
	closed := 0
	setup{config: Config{Listener: func(Event) { client.Close(); closed++ }}}.simulate(t, nil, func(f *fake) {
		client = f.Client
		f.wantError(f.run(workFor(time.Hour)), ErrClosed)
	})
	equal(t, closed, 2)
}

func TestReasonTellsABusyLockFromAnOutage(t *testing.T) {
	failWith := func(code codes.Code) func(*exchange) {
		return func(e *exchange) { e.fail(code, map[string]string{"retry_after_ms": "100"}) }
	}
	for n, c := range []struct {
		script   func(*exchange)
		deadline time.Duration
		want     Reason
	}{
		{func(e *exchange) { e.response = leftQueue(pb.LeftHow_LEFT_HOW_WAITED_OUT) }, time.Hour, ReasonBusy},
		{failWith(codes.Unavailable), time.Hour, ReasonUnavailable},
		{failWith(codes.Unavailable), time.Second, ReasonUnavailable},
		{(*exchange).hang, time.Hour, ReasonUnavailable},
		{(*exchange).hang, time.Second, ReasonOther},
		{failWith(codes.ResourceExhausted), time.Hour, ReasonOther},
		{failWith(codes.PermissionDenied), time.Hour, ReasonOther},
		{failWith(codes.InvalidArgument), time.Hour, ""},
	} {
		script := func(e *exchange) {
			on("Acquire", c.script)(e)
			if e.is("Withdraw", 1) {
				e.delay(ms) // Its response ends the outage, and must not come before the event.
			}
		}
		var got Reason
		setup{config: Config{Listener: func(e Event) { got += e.Reason }}}.simulate(t, script, func(f *fake) {
			ctx, cancel := context.WithTimeout(f.Context(), c.deadline)
			defer cancel()
			f.Hold(ctx, "r", f.mustNotRun, WithWait(2*time.Second))
		})
		if got != c.want {
			t.Errorf("case %d: got %q, want %q", n, got, c.want)
		}
	}
}

func TestLateResponseToARetryLeavesTheCallsAtTheirNode(t *testing.T) {
	wantEvents(t, func(e *exchange) {
		switch {
		case e.is("Inspect", 1), e.is("Inspect", 2):
			e.fail(codes.Unavailable, map[string]string{"retry_after_ms": fmt.Sprint(300 - 100*e.number)})
		case e.is("Inspect", 4): // The first call retries at node 2, which the second has left.
			e.delay(500 * ms)
		}
	}, func(f *fake) {
		time.AfterFunc(10*ms, func() { f.inspectCode() })
		time.AfterFunc(400*ms, func() { f.inspectCode() })
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.inspectCode(), codes.OK)
		f.wantCalls("Inspect1 Inspect2 Inspect3 Inspect2 Inspect3 Inspect3")
	})
}

package fencepost

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
)

func eachOutage(test func(fail func(*exchange))) {
	test((*exchange).hang)
	test(func(e *exchange) { e.fail(codes.Unavailable, nil) })
}

func TestTimeoutOfAHoldLimitsATryInAnOutage(t *testing.T) {
	options := []Option{WithWait(time.Second), WithTimeout(time.Second)}
	for _, hold := range []func(*fake) error{
		func(f *fake) error { return f.Hold(f.Context(), "r", f.mustNotRun, options...) },
		func(f *fake) error { return f.HoldSlot(f.Context(), "s", 1, f.mustNotRun, options...) },
		func(f *fake) error { return f.Resume(f.Context(), testTicket, f.mustNotRun, WithTimeout(time.Second)) },
		func(f *fake) error {
			return f.HoldAll(f.Context(), []string{"a", "b"}, func(context.Context, *Group) error { return nil }, options...)
		},
	} {
		for _, answersStatus := range []bool{false, true} {
			eachOutage(func(fail func(*exchange)) {
				simulate(t, func(e *exchange) {
					if !(answersStatus && e.method == "Status" || e.method == "Acquire" && e.acquire().Resource == "a") {
						fail(e)
					}
				}, func(f *fake) {
					equal(f, f.reasonOf(hold(f)), ReasonUnavailable)
					between(f, f.elapsed(), time.Second, 2600*ms)
				})
			})
		}
	}
}

func TestTimeoutOfAHoldLimitsItsEndButNotItsCleanup(t *testing.T) {
	count := recordLog(t)
	simulate(t, on("Release", outage(0, 8*time.Second)), func(f *fake) {
		wantInvalid(f, f.run(noWork, WithTimeout(-1)), "timeout")
		f.wantError(f.run(noWork, WithTimeout(time.Second)), nil)
		equal(f, f.elapsed(), time.Second)
		equal(f, count("cannot free a resource"), 1)
		time.Sleep(time.Minute)
		between(f, f.last("Release").at, 8*time.Second, 9*time.Second)
	})
}

func TestCandidateReportsEachTimeoutOfAnOutageAndWarnsOnce(t *testing.T) {
	eachOutage(func(fail func(*exchange)) {
		count := recordLog(t)
		var heard atomic.Int64
		setup{config: Config{Listener: func(e Event) {
			if e.Kind == EventNotAcquired && e.Reason == ReasonUnavailable && e.Resource == "r" && e.Error != nil {
				heard.Add(1)
			}
		}}}.simulate(t, func(e *exchange) {
			if e.at%(200*time.Second) < 95*time.Second {
				fail(e)
			} else if e.method == "Acquire" {
				e.hang()
			}
		}, func(f *fake) {
			go f.Lead(f.Context(), "r", f.mustNotRun)
			for outages := 1; outages <= 2; outages++ {
				time.Sleep(95 * time.Second)
				between(f, int(heard.Swap(0)), 7, 9)
				time.Sleep(25 * time.Second) // An attempt at a frozen node ends within this time.
				heard.Store(0)
				time.Sleep(80 * time.Second)
				equal(f, heard.Load(), 0)
				equal(f, count("WARN"), outages)
			}
		})
	})
}

func TestRecalledWaiterWarnsOfNoOutage(t *testing.T) {
	count := recordLog(t)
	simulate(t, on("Acquire", func(e *exchange) {
		if ages := []time.Duration{3500 * ms, 5 * time.Second}; e.number <= len(ages) {
			e.delay(ages[e.number-1])
			e.recall()
		}
	}), func(f *fake) { f.wantError(f.run(noWork, WithWait(time.Minute)), nil) })
	equal(t, count("WARN"), 0)
}

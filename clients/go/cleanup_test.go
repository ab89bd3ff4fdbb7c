package fencepost

import (
	"context"
	"errors"
	"log"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

type writerFunc func(line string)

func (w writerFunc) Write(line []byte) (int, error) {
	w(string(line))
	return len(line), nil
}

func onLog(t testing.TB, write writerFunc) {
	previous := log.Writer()
	t.Cleanup(func() { log.SetOutput(previous) })
	log.SetOutput(write)
}

// recordLog returns a function that counts the log lines with all of some texts.
func recordLog(t testing.TB) func(texts ...string) int {
	var mu sync.Mutex
	var lines []string
	onLog(t, func(line string) {
		mu.Lock()
		defer mu.Unlock()
		lines = append(lines, line)
	})
	return func(texts ...string) (count int) {
		mu.Lock()
		defer mu.Unlock()
	next:
		for _, line := range lines {
			for _, text := range texts {
				if !strings.Contains(line, text) {
					continue next
				}
			}
			count++
		}
		return count
	}
}

// outage fails the calls in a period.
func outage(from, until time.Duration) func(*exchange) {
	return func(e *exchange) {
		if e.at >= from && e.at < until {
			e.fail(codes.Unavailable, nil)
		}
	}
}

func (f *fake) last(method string) *exchange {
	f.Helper()
	calls := f.calls(method)
	if len(calls) == 0 {
		f.Fatalf("there was no %s", method)
	}
	return calls[len(calls)-1]
}

func (f *fake) hadEffect(err error) bool {
	f.Helper()
	failure, ok := errors.AsType[*CallError](err)
	if !ok {
		f.Fatalf("got %v, want a CallError", err)
	}
	return failure.CanHaveHadEffect()
}

func TestReleasesOutlastAnOutageWithOneCallAtATime(t *testing.T) {
	logged := recordLog(t)
	simulate(t, outage(time.Second, time.Minute), func(f *fake) {
		var group sync.WaitGroup
		for i := range 50 {
			group.Go(func() {
				f.wantError(f.Hold(f.Context(), strconv.Itoa(i), workFor(time.Second), WithTTL(time.Hour)), nil)
			})
		}
		group.Wait()
		equal(f, f.elapsed(), 11*time.Second)
		time.Sleep(50 * time.Second)
		equal(f, logged("cannot free"), 2)
		equal(f, logged("cannot free", "(49 more)"), 1)
		released := map[string]bool{}
		for _, e := range f.calls("Release") {
			if e.at >= time.Minute {
				released[e.request.(*pb.ReleaseRequest).Resource] = true
			}
		}
		equal(f, len(released), 50)
		between(f, len(f.calls("Release")), 200, 300)
		equal(f, logged("gave up"), 0)
	})
}

func TestCleanupWithoutACallerWarnsToo(t *testing.T) {
	logged := recordLog(t)
	simulate(t, on("Release", outage(0, time.Hour)), func(f *fake) {
		for i := range 50 {
			f.cleanup.start(f.cleanup.add(&cleanupJob{resource: strconv.Itoa(i), token: 1}, time.Hour))
		}
		time.Sleep(22 * time.Second)
		equal(f, logged("cannot free", "resource="), 1)
		equal(f, logged("cannot free", "(49 more)"), 1)
	})
}

func TestWarningIsLoggedBeforeTheCallerContinues(t *testing.T) {
	for name, script := range map[string]func(*exchange){
		"frozen":  (*exchange).hang,
		"down":    outage(0, time.Hour),
		"refused": func(e *exchange) { e.fail(codes.PermissionDenied, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, on("Release", script), func(f *fake) {
				var warnings atomic.Int64
				f.onWarning(func() {
					time.Sleep(100 * ms)
					warnings.Add(1)
				})
				handle, err := f.Lock(f.Context(), "r", WithTTL(time.Hour))
				f.wantError(err, nil)
				f.wantError(handle.Unlock(f.Context()), nil)
				equal(f, warnings.Load(), 1)
				time.Sleep(summaryInterval + ms)
				f.wantError(f.runGroup(f.Context(), func(context.Context, *Group) error { return nil }), nil)
				equal(f, warnings.Load(), 2) // The other resources of the group are counted.
			})
		})
	}
}

func TestBlockedLogHandlerDelaysAHoldBriefly(t *testing.T) {
	simulate(t, on("Release", (*exchange).hang), func(f *fake) {
		unblock := make(chan struct{})
		defer close(unblock)
		f.onWarning(func() { <-unblock })
		f.wantError(f.run(noWork, WithTTL(time.Hour)), nil)
		equal(f, f.elapsed(), 10*time.Second+flushGrace)
	})
}

func TestUnansweredRequestIsWithdrawnAfterAnOutage(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.method == "Withdraw" {
			e.response = &pb.WithdrawResponse{Outcome: &pb.WithdrawResponse_Granted{Granted: &pb.Granted{Token: &pb.Token{Value: 7}}}}
		}
		outage(ms, time.Minute)(e)
	}, func(f *fake) {
		f.inspectCode()
		time.Sleep(ms)
		equal(f, f.hadEffect(f.run(f.mustNotRun, WithTTL(2*time.Hour))), true)
		between(f, f.elapsed(), 10*time.Second, 10*time.Second+ms+cancelGrace)
		time.Sleep(time.Minute)
		between(f, f.last("Release").at, time.Minute, 61*time.Second)
	})
}

func TestUnclaimedGrantIsReleasedByItsToken(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.method == "Acquire" {
			e.granted().Replayed = true
		} else if e.method != "Status" {
			outage(0, time.Minute)(e)
		}
	}, func(f *fake) {
		equal(f, f.hadEffect(f.run(f.mustNotRun, WithTTL(2*time.Hour))), true)
		equal(f, f.elapsed(), 12*time.Second)
		time.Sleep(time.Minute)
		between(f, f.last("Release").at, time.Minute, 61*time.Second)
		equal(f, len(f.calls("Withdraw")), 0)
	})
}

func TestOnlyARequestThatCanHaveHadEffectIsWithdrawn(t *testing.T) {
	for _, first := range []string{"none", "unknown"} {
		simulate(t, on("Acquire", func(e *exchange) {
			if e.fail(codes.PermissionDenied, map[string]string{"effect": "none"}); e.number == 1 {
				e.fail(codes.Unavailable, map[string]string{"effect": first})
			}
		}), func(f *fake) {
			equal(f, f.hadEffect(f.run(f.mustNotRun)), first == "unknown")
			equal(f, len(f.calls("Withdraw")) == 1, first == "unknown")
		})
	}
}

func TestRequestWithoutAConnectionHadNoEffect(t *testing.T) {
	setup{config: Config{Endpoints: []string{"node:1"}}}.simulate(t, nil, func(f *fake) {
		f.inspectCode()
		f.router.current.Load().close()
		equal(f, f.hadEffect(f.run(f.mustNotRun)), false)
		equal(f, f.elapsed(), 10*time.Second)
	})
}

func TestCleanupIsGivenUpAfterTheTTLWithAWarning(t *testing.T) {
	logged := recordLog(t)
	simulate(t, on("Release", outage(0, time.Hour)), func(f *fake) {
		f.wantError(f.run(noWork, WithTTL(time.Minute)), nil)
		time.Sleep(2 * time.Minute)
		between(f, f.last("Release").at, 59*time.Second, 62*time.Second)
		equal(f, logged("cannot free", "resource=r "), 1)
		equal(f, logged("gave up", "resource=r "), 1)
	})
}

func TestRefusedCleanupEndsAtOnce(t *testing.T) {
	logged := recordLog(t)
	simulate(t, func(e *exchange) {
		switch {
		case e.method == "Release", e.is("Acquire", 2):
			e.fail(codes.PermissionDenied, nil)
		case e.method == "Withdraw":
			e.fail(codes.Aborted, nil)
		}
	}, func(f *fake) {
		f.wantError(f.run(noWork), nil)
		equal(f, f.hadEffect(f.run(f.mustNotRun)), true)
		time.Sleep(time.Minute)
		f.wantCalls("Acquire1 Release1 Acquire1 Withdraw1")
		equal(f, logged("gave up"), 1)
	})
}

func TestCleanupThatKeepsFailingDelaysNoOther(t *testing.T) {
	simulate(t, on("Release", func(e *exchange) {
		if e.request.(*pb.ReleaseRequest).Resource == "stuck" || e.at < 11*time.Second {
			e.fail(codes.Unavailable, nil)
		}
	}), func(f *fake) {
		f.wantError(f.Hold(f.Context(), "stuck", noWork, WithTTL(time.Hour)), nil)
		f.wantError(f.run(noWork), nil)
		between(f, f.elapsed(), 11*time.Second, 12*time.Second)
	})
}

func TestFullQueueGivesUpTheCleanupThatEndsFirst(t *testing.T) {
	logged := recordLog(t)
	simulate(t, on("Release", outage(0, time.Hour)), func(f *fake) {
		for i := range maxFailedCleanups + 1 {
			job := &cleanupJob{resource: strconv.Itoa(i), token: 1}
			f.cleanup.enqueue(f.cleanup.add(job, time.Minute+time.Duration(i-5).Abs()), errNoAnswer)
		}
		synctest.Wait()
		equal(f, logged("gave up"), 1)
		equal(f, logged("gave up", "resource=5 "), 1)
	})
}

func TestEndedContextLimitsTheWaitForCleanup(t *testing.T) {
	const deadline = time.Second
	freeze := func(e *exchange) {
		fullUntil(time.Hour)(e)
		if request, ok := e.request.(*pb.AcquireRequest); ok && request.Resource == "b" || e.method == "Release" || e.method == "Withdraw" {
			e.delay(5*time.Second - e.at)
		}
	}
	for name, hold := range map[string]func(context.Context, *fake) error{
		"release":    func(ctx context.Context, f *fake) error { return f.Hold(ctx, "a", noWork) },
		"withdrawal": func(ctx context.Context, f *fake) error { return f.Lead(ctx, "b", f.mustNotRun) },
		"group":      func(ctx context.Context, f *fake) error { return f.runGroup(ctx, nil) },
		"slot":       func(ctx context.Context, f *fake) error { return f.HoldSlot(ctx, "s", 2, noWork, WithWait(time.Hour)) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, freeze, func(f *fake) {
				ctx, cancel := context.WithTimeout(f.Context(), deadline)
				defer cancel()
				if err := hold(ctx, f); name == "release" {
					f.wantError(err, nil)
				} else {
					f.wantError(err, context.DeadlineExceeded)
				}
				equal(f, f.elapsed(), deadline+250*ms)
				f.Close() // It waits for the cleanup, which has continued.
				between(f, f.elapsed(), 5*time.Second, 5500*ms)
			})
		})
	}
}

func TestShortTimeoutLimitsTheWaitForARelease(t *testing.T) {
	setup{config: Config{Timeout: 300 * ms}}.simulate(t, on("Release", func(e *exchange) { e.delay(700 * ms) }), func(f *fake) {
		f.wantError(f.run(noWork), nil)
		equal(f, f.elapsed(), 300*ms)
		time.Sleep(time.Minute)
		f.wantCalls("Acquire1 Release1 Release2")
	})
}

func TestCloseWaitsBrieflyAndNamesWhatItGivesUp(t *testing.T) {
	for _, isHeld := range []bool{true, false} {
		logged := recordLog(t)
		simulate(t, on("Release", (*exchange).hang), func(f *fake) {
			handle, err := f.Lock(f.Context(), "r", WithTTL(time.Hour))
			f.wantError(err, nil)
			want := 10 * time.Second
			if isHeld {
				context.AfterFunc(handle.Context(), func() { handle.Unlock(f.Context()) })
			} else {
				f.wantError(handle.Unlock(f.Context()), nil)
				want += 2 * time.Second
			}
			f.Close()
			equal(f, f.elapsed(), want)
			equal(f, logged("gave up", "resource=r ", "closed"), 1)
		})
	}
}

// holdUntilClosed starts holds whose work returns when it is asked to stop.
func (f *fake) holdUntilClosed(count int) {
	for i := range count {
		go f.Hold(context.Background(), strconv.Itoa(i), workFor(time.Hour), WithTTL(time.Hour))
	}
	time.Sleep(time.Second)
}

func TestCloseWaitsWhileReleasesComplete(t *testing.T) {
	logged := recordLog(t)
	var released atomic.Int64
	setup{config: Config{Timeout: 2 * time.Second}}.simulate(t, on("Release", func(e *exchange) {
		if e.delay(800 * ms); e.err == nil {
			released.Add(1)
		}
	}), func(f *fake) {
		f.holdUntilClosed(5 * nearLimit)
		f.Close()
		equal(f, f.elapsed(), time.Second+5*800*ms)
		equal(f, released.Load(), 5*nearLimit)
		equal(f, logged("WARN"), 0)
	})
}

func TestCloseGivesUpOneTimeoutAfterTheLastResponse(t *testing.T) {
	logged := recordLog(t)
	simulate(t, on("Release", func(e *exchange) {
		if e.delay(800 * ms); e.number > 2*nearLimit {
			e.hang()
		}
	}), func(f *fake) {
		f.holdUntilClosed(3 * nearLimit)
		f.Close()
		equal(f, f.elapsed(), time.Second+2*800*ms+10*time.Second)
		equal(f, logged("gave up"), 2)
		equal(f, logged("gave up", "(127 more)", "closed"), 1)
	})
}

func TestReleaseThatWaitsForItsTurnCausesNoWarning(t *testing.T) {
	logged := recordLog(t)
	simulate(t, on("Release", func(e *exchange) { e.delay(800 * ms) }), func(f *fake) {
		var jobs []*cleanupJob
		for i := range 3 * nearLimit {
			jobs = append(jobs, f.cleanup.add(&cleanupJob{resource: strconv.Itoa(i), token: 1, timeout: time.Second}, time.Hour))
			f.cleanup.start(jobs[i])
		}
		f.cleanup.wait(f.Context(), jobs, time.Now().Add(time.Second))
		equal(f, logged("WARN"), 0)
	})
}

func TestMinimumHoldSurvivesAnOutageAndIsReleasedAfterItsEnd(t *testing.T) {
	for _, outageEnd := range []time.Duration{20 * time.Second, 61 * time.Second} {
		simulate(t, outage(5*time.Second, outageEnd), func(f *fake) {
			f.wantError(f.run(workFor(5*time.Second), WithAtLeast(time.Minute)), nil)
			time.Sleep(time.Minute)
			equal(f, f.last("Acquire").acquire().TtlMs, 60_000)
			for _, e := range f.calls("Renew") {
				equal(f, e.request.(*pb.RenewRequest).Items[0].TtlMs, toMillis(max(time.Minute-e.at, minTTL)))
			}
			if outageEnd < time.Minute {
				between(f, f.last("Renew").at, outageEnd, outageEnd+time.Second)
				equal(f, len(f.calls("Release")), 0)
			} else {
				between(f, f.calls("Release")[0].at, time.Minute, outageEnd)
			}
		})
	}
}

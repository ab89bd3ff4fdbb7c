package fencepost

import (
	"context"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

func TestLeaseCountsFromTheRequest(t *testing.T) {
	for renewals, lostAt := range []time.Duration{2900 * ms, 3900 * ms} {
		simulate(t, func(e *exchange) {
			if e.method == "Acquire" || e.is("Renew", renewals) {
				e.delay(400 * ms)
			} else if e.method == "Renew" {
				e.hang()
			}
		}, func(f *fake) {
			err := f.run(func(ctx context.Context, _ *Lease) error {
				sleep(ctx, time.Minute)
				equal(f, f.elapsed(), lostAt)
				f.wantError(context.Cause(ctx), ErrLost)
				return io.EOF
			})
			f.wantError(err, ErrLost)
			f.wantError(err, io.EOF)
			equal(f, len(f.calls("Release")), 1)
		})
	}
}

func TestClaimedLeaseCountsFromTheClaim(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.method == "Acquire" {
			e.grantFromQueue()
		} else if e.is("Renew", 1) {
			e.delay(400 * ms)
		} else if e.method == "Renew" {
			e.hang()
		}
	}, func(f *fake) {
		f.wantError(f.run(func(ctx context.Context, _ *Lease) error {
			sleep(ctx, time.Minute)
			equal(f, f.elapsed(), 2900*ms)
			return nil
		}, WithWait(time.Minute)), ErrLost)
	})
}

func TestSuspendLosesTheLock(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		f.wantError(f.run(func(ctx context.Context, _ *Lease) error {
			synctest.Wait()
			f.suspended.Add(int64(time.Hour))
			sleep(ctx, time.Minute)
			equal(f, f.elapsed(), 100*ms)
			return nil
		}), ErrLost)
		f.wantError(f.run(func(_ context.Context, lease *Lease) error {
			synctest.Wait()
			f.suspended.Add(int64(time.Hour))
			f.wantError(lease.Check(), ErrLost)
			return nil
		}), ErrLost)
	})
}

func TestLateRenewalDoesNotReviveTheLease(t *testing.T) {
	simulate(t, on("Renew", func(e *exchange) { e.delay(50 * ms) }), func(f *fake) {
		f.wantError(f.run(func(context.Context, *Lease) error {
			// The response arrives after the deadline, but before the timer notices that.
			time.Sleep(1010 * ms)
			f.suspended.Add(int64(2 * time.Second))
			time.Sleep(60 * ms)
			return nil
		}), ErrLost)
	})
}

func TestRevocationIsALoss(t *testing.T) {
	for _, work := range []time.Duration{0, time.Minute} {
		simulate(t, func(e *exchange) {
			switch how := pb.EndedHow_ENDED_HOW_REVOKED; e.method {
			case "Renew":
				e.response = renewalEnded(how)
			case "Release":
				e.response = &pb.ReleaseResponse{Outcome: &pb.ReleaseResponse_Ended{Ended: &pb.Ended{How: how}}}
			}
		}, func(f *fake) {
			f.wantError(f.run(workFor(work)), ErrLost)
			equal(f, f.elapsed(), min(work, time.Second))
		})
	}
}

func TestThousandLeasesSurviveAFailoverInBatches(t *testing.T) {
	simulate(t, on("Renew", func(e *exchange) {
		switch e.node {
		case 1:
			e.hang()
		case 2:
			e.fail(codes.FailedPrecondition, nil)
		}
	}), func(f *fake) {
		var group sync.WaitGroup
		for range 1000 {
			group.Go(func() { f.wantError(f.run(workFor(5*time.Second)), nil) })
		}
		group.Wait()
		between(f, len(f.calls("Renew")), 12, 30)
		for _, e := range f.calls("Renew") {
			items := e.request.(*pb.RenewRequest).Items
			between(f, len(items), 1, 400)
			equal(f, items[0].TtlMs, 0)
		}
	})
}

func TestRetryOfARenewalOmitsAnEndedLease(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.is("Renew", 1) {
			e.hang()
		}
	}, func(f *fake) {
		var group sync.WaitGroup
		group.Go(func() { f.wantError(f.Hold(f.Context(), "ended", workFor(1200*ms), WithTTL(testTTL)), nil) })
		f.wantError(f.run(workFor(2*time.Second)), nil)
		group.Wait()
		for attempt, items := range []int{2, 1} {
			equal(f, len(f.calls("Renew")[attempt].request.(*pb.RenewRequest).Items), items)
		}
	})
}

func TestDeniedRenewalLosesOnlyItsLease(t *testing.T) {
	simulate(t, on("Renew", func(e *exchange) {
		for _, item := range e.request.(*pb.RenewRequest).Items {
			if item.Resource == "r" {
				e.fail(codes.PermissionDenied, nil)
			}
		}
	}), func(f *fake) {
		var group sync.WaitGroup
		for i := range 5 {
			group.Go(func() { f.wantError(f.Hold(f.Context(), strconv.Itoa(i), workFor(2*testTTL), WithTTL(testTTL)), nil) })
		}
		err := f.run(workFor(2 * testTTL))
		f.wantError(err, ErrLost)
		equal(f, strings.HasSuffix(err.Error(), "scripted"), true)
		group.Wait()
	})
}

func TestCancelledWorkKeepsTheLockUntilItReturns(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		equal(f, f.Hold(ctx, "r", func(ctx context.Context, _ *Lease) error {
			cancel()
			time.Sleep(3500 * ms)
			return ctx.Err()
		}, WithTTL(testTTL)), context.Canceled)
		f.wantCalls("Acquire1 Renew1 Renew1 Renew1 Release1")
	})
}

func TestFailedReleaseIsNoError(t *testing.T) {
	simulate(t, on("Release", (*exchange).hang), func(f *fake) { f.wantError(f.run(noWork), nil) })
}

func TestPanicReleases(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		defer func() {
			equal(f, recover(), "bug")
			f.wantCalls("Acquire1 Release1")
		}()
		f.run(func(context.Context, *Lease) error { panic("bug") })
	})
}

func TestCloseInTheWorkWithdrawsButLeavesTheReleaseToItsEnd(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.is("Acquire", 2) {
			e.hang()
		} else if e.method == "Withdraw" {
			e.delay(200 * ms)
		}
	}, func(f *fake) {
		waiter := make(chan error)
		f.wantError(f.run(func(ctx context.Context, _ *Lease) error {
			go func() { waiter <- f.Lead(f.Context(), "r", f.mustNotRun) }()
			synctest.Wait()
			f.Close()
			equal(f, f.elapsed(), 200*ms)
			equal(f, len(f.calls("Release")), 0)
			f.wantError(context.Cause(ctx), ErrClosed)
			return nil
		}), ErrLost)
		equal(f, len(f.calls("Release")), 1)
		f.wantError(<-waiter, ErrClosed)
		f.wantError(f.run(f.mustNotRun), ErrClosed)
	})
}

func TestCloseDuringGrantsLeavesNoneBehind(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) { e.delay(100 * ms) }), func(f *fake) {
		var group sync.WaitGroup
		for range 100 {
			group.Go(func() { f.wantError(f.run(func(context.Context, *Lease) error { return f.Close() }), ErrClosed) })
		}
		group.Wait()
		equal(f, len(f.calls("Release"))+len(f.calls("Withdraw")), 100)
	})
}

func TestPortableClockCountsOnlyForwardSteps(t *testing.T) {
	var monotonic, wall time.Duration
	now := portableClock(func() (time.Duration, time.Duration) { return monotonic, wall })
	monotonic, wall = time.Second, -time.Hour
	equal(t, now(), time.Second)
	wall += time.Minute
	equal(t, now(), time.Second+time.Minute)
}

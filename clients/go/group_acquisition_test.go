package fencepost

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

func (f *fake) holdFour(options ...Option) error {
	work := func(_ context.Context, group *Group) error { return group.Check() }
	return f.HoldAll(f.Context(), []string{"d", "c", "b", "a"}, work, append([]Option{WithWait(time.Minute)}, options...)...)
}

func (e *exchange) tries(resource string) bool {
	return e.method == "Acquire" && e.acquire().Resource == resource && e.acquire().WaitMs == 0
}

func TestFreeGroupTakesTwoRoundsOnlyWithAWait(t *testing.T) {
	for wait, want := range map[time.Duration]time.Duration{time.Minute: 200 * ms, 50 * ms: 400 * ms, 0: 400 * ms} {
		simulate(t, on("Acquire", func(e *exchange) { e.delay(100 * ms) }), func(f *fake) {
			f.wantError(f.holdFour(WithWait(wait)), nil)
			equal(f, f.elapsed(), want)
		})
	}
}

func TestGroupGivesLaterResourcesBackBeforeItWaits(t *testing.T) {
	overQuota := func(e *exchange) { e.failFor("LIMIT", codes.ResourceExhausted, map[string]string{"effect": "none"}) }
	for _, refuse := range []func(*exchange){(*exchange).refuse, overQuota} {
		wantEvents(t, func(e *exchange) {
			if e.tries("c") {
				refuse(e)
			} else if e.method == "Release" {
				e.delay(300 * ms)
			}
		}, func(f *fake) {
			f.wantError(f.holdFour(WithAtLeast(time.Minute)), nil)
			equal(f, f.resources("Release"), "d") // The minimum hold keeps the others.
			equal(f, len(f.calls("Acquire")), 6)
			for _, e := range f.calls("Acquire")[4:] {
				equal(f, e.acquire().WaitMs, 59_700)
			}
		}, "acquired a 0s", "acquired b 0s", "acquired c 300ms", "acquired d 300ms",
			"released a 300ms", "released b 300ms", "released c 0s", "released d 0s")
	}
}

func TestGroupDoesNotWaitWhileItCannotGiveBack(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.tries("c") {
			e.refuse()
		} else if e.method == "Release" {
			e.fail(codes.Unavailable, nil)
		}
	}, func(f *fake) {
		equal(f, f.reasonOf(f.holdFour(WithWait(time.Second))), ReasonUnavailable)
		equal(f, len(f.calls("Acquire")), 4)
	})
}

func TestGroupFailsIfAReleaseIsGivenUp(t *testing.T) {
	for _, code := range []codes.Code{codes.PermissionDenied, codes.Unavailable} {
		simulate(t, func(e *exchange) {
			if e.tries("c") {
				e.refuse()
			} else if e.method == "Release" {
				e.fail(code, nil)
			}
		}, func(f *fake) {
			equal(f, status.Code(f.holdFour()), code)
			equal(f, len(f.calls("Acquire")), 4)
		})
	}
}

func TestTryOfAGroupIsRetriedForTheWholeWait(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.tries("c") && e.at < 30*time.Second {
			e.fail(codes.Unavailable, nil)
		}
	}, func(f *fake) {
		f.wantError(f.holdFour(), nil)
		between(f, f.elapsed(), 30*time.Second, 31*time.Second)
	})
}

func TestDeniedTryEndsTheGroupAndLeavesNothing(t *testing.T) {
	wantEvents(t, func(e *exchange) {
		if e.tries("b") {
			e.hang()
		} else if e.tries("c") {
			e.delay(100 * ms)
			e.fail(codes.PermissionDenied, map[string]string{"effect": "none"})
		}
	}, func(f *fake) {
		equal(f, status.Code(f.holdFour()), codes.PermissionDenied)
		equal(f, f.resources("Withdraw"), "b")
		equal(f, len(f.calls("Release")), 2)
	}, "acquired a 0s", "not_acquired c 100ms!", "released a 100ms")
}

func TestLossOfATriedLeaseCountsOnlyIfTheGroupKeepsIt(t *testing.T) {
	for lost, want := range map[string]error{"b": ErrNotAcquired, "d": nil} {
		simulate(t, func(e *exchange) {
			if request, ok := e.request.(*pb.RenewRequest); ok {
				for i, item := range request.Items {
					if item.Resource == lost {
						e.response.(*pb.RenewResponse).Outcomes[i] = &pb.RenewOutcome{}
					}
				}
			} else if e.tries("c") {
				e.delay(500 * ms)
				e.refuse()
			}
		}, func(f *fake) { f.wantError(f.holdFour(WithTTL(time.Second)), want) })
	}
	simulate(t, revokeA, func(f *fake) {
		f.wantError(f.HoldAll(f.Context(), []string{"0", "a", "b"}, func(ctx context.Context, _ *Group) error {
			sleep(ctx, time.Minute)
			return nil
		}, WithTTL(testTTL), WithWait(time.Minute)), ErrLost)
		equal(f, f.elapsed(), testTTL/3)
	})
}

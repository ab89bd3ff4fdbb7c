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

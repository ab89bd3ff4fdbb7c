package fencepost

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

func (f *fake) runGroup(ctx context.Context, work func(context.Context, *Group) error) error {
	if work == nil {
		work = func(context.Context, *Group) error { return f.mustNotRun(ctx, nil) }
	}
	return f.HoldAll(ctx, []string{"b", "a"}, work, WithTTL(testTTL), WithWait(time.Minute))
}

// revokeA ends the lease of "a" at its next renewal.
func revokeA(e *exchange) {
	if request, ok := e.request.(*pb.RenewRequest); ok {
		for i, item := range request.Items {
			if item.Resource == "a" {
				e.response.(*pb.RenewResponse).Outcomes[i] = renewalEnded(pb.EndedHow_ENDED_HOW_REVOKED).(*pb.RenewResponse).Outcomes[0]
			}
		}
	}
}

func TestBadGroupSendsNothing(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		work := func(context.Context, *Group) error { return nil }
		var many []string
		for n := range 65 {
			many = append(many, strconv.Itoa(n))
		}
		wantInvalid(f, f.HoldAll(f.Context(), nil, work), "resources")
		wantInvalid(f, f.HoldAll(f.Context(), many, work), "resources")
		wantInvalid(f, f.HoldAll(f.Context(), []string{"a", "b "}, work), "resource")
		wantInvalid(f, f.HoldAll(f.Context(), []string{"a"}, nil), "work")
		f.wantCalls("")
		many[64] = "0"
		f.wantError(f.HoldAll(f.Context(), many, work), nil)
	})
}

func TestGroupIsSortedByBytesAndSharesOneWait(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) {
		if e.number == 2 || e.number == 3 { // These tries come in any order.
			e.refuse()
		} else {
			e.delay(300 * ms)
		}
	}), func(f *fake) {
		resources := []string{"🔒", "\uff5e", "a", "🔒"}
		f.wantError(f.HoldAll(f.Context(), resources, func(_ context.Context, group *Group) error {
			equal(f, group.Lease("\uff5e"), group.Leases()[1])
			equal(f, group.Lease("b"), nil)
			return group.Check()
		}, WithWait(500*ms)), nil)
		equal(f, resources[0], "🔒")
		equal(f, strings.HasSuffix(f.resources("Acquire"), " \uff5e 🔒"), true)
		for i, want := range []uint64{500, 0, 0, 200, 0} {
			equal(f, f.calls("Acquire")[i].acquire().WaitMs, want)
		}
		equal(f, len(f.calls("Release")), 3)
	})
}

func TestLostGroupKeepsItsOtherLeasesUntilTheWorkReturns(t *testing.T) {
	simulate(t, revokeA, func(f *fake) {
		f.wantError(f.runGroup(f.Context(), func(ctx context.Context, group *Group) error {
			time.Sleep(2 * testTTL)
			f.wantError(context.Cause(ctx), ErrLost)
			f.wantError(group.Check(), ErrLost)
			f.wantError(group.Lease("b").Check(), nil)
			equal(f, f.resources("Release"), "")
			return nil
		}), ErrLost)
		equal(f, len(f.calls("Release")), 2)
	})
}

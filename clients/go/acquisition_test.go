package fencepost

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

func TestUncontendedHoldIsTwoCallsWithoutDelay(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		var kept *Lease
		f.wantError(f.run(func(_ context.Context, lease *Lease) error {
			kept = lease
			return lease.Check()
		}), nil)
		f.wantCalls("Acquire1 Release1")
		equal(f, f.elapsed(), 0)
		equal(f, kept.Header().Get("X-Fencing-Token"), "9007199254740993")
		equal(f, kept.Header().Get("X-Fencing-Issuer"), "test")
		f.wantError(kept.Check(), ErrLost)
	})
}

func TestEachHoldHasItsOwnShortName(t *testing.T) {
	setup{config: Config{Holder: strings.Repeat("é", 80)}}.simulate(t, nil, func(f *fake) {
		f.wantError(f.run(noWork), nil)
		f.wantError(f.run(noWork), nil)
		calls := f.calls("Acquire")
		equal(f, len([]rune(calls[0].acquire().Holder)), 55)
		equal(f, calls[0].acquire().Holder == calls[1].acquire().Holder, false)
	})
}

func TestOnlyAPromptGrantWithItsWholeTTLNeedsNoClaim(t *testing.T) {
	for _, c := range []struct {
		ttl, wait time.Duration
		replayed  bool
		calls     string
	}{
		{ttl: 2000 * ms, wait: 666 * ms, calls: "Acquire1"},
		{ttl: 2000 * ms, wait: 667 * ms, calls: "Acquire1 Renew1"},
		{ttl: 2001 * ms, calls: "Acquire1 Renew1"},
		{ttl: 2000 * ms, replayed: true, calls: "Acquire1 Renew1"},
	} {
		simulate(t, on("Acquire", func(e *exchange) {
			e.delay(c.wait)
			e.grantFromQueue()
			e.granted().Replayed = c.replayed
		}), func(f *fake) {
			f.wantError(f.run(func(context.Context, *Lease) error {
				f.wantCalls(c.calls)
				return nil
			}, WithTTL(c.ttl), WithWait(time.Minute)), nil)
		})
	}
}

func TestStartingAgainEndsAtTheTimeout(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) { e.fail(codes.Aborted, nil) }), func(f *fake) {
		equal(f, status.Code(f.run(f.mustNotRun)), codes.DeadlineExceeded)
		between(f, f.elapsed(), 9*time.Second, 10*time.Second)
	})
}

func TestWaiterLeavesAFrozenNodeWithTheSameRequest(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.node == 1 && (e.method == "Acquire" || e.at > 0) {
			e.hang()
		}
	}, func(f *fake) {
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		f.wantCalls("Acquire1 Acquire2 Renew2 Release2")
		calls := f.calls("Acquire")
		between(f, calls[1].at, time.Second, time.Second+minPause)
		want := proto.Clone(calls[0].acquire()).(*pb.AcquireRequest)
		want.Attempt = 2
		equal(f, proto.Equal(calls[1].acquire(), want), true)
	})
}

func TestWaitersShareAProbeThatEndsWithThem(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) { e.delay(5200 * ms) }), func(f *fake) {
		var group sync.WaitGroup
		for range 20 {
			group.Go(func() { f.wantError(f.run(noWork, WithWait(time.Minute)), nil) })
		}
		group.Wait()
		time.Sleep(time.Minute)
		equal(f, len(f.calls("Acquire")), 20)
		equal(f, len(f.calls("Status")), 3+10)
	})
}

func TestLeadOutlastsOutagesAndItsWait(t *testing.T) {
	simulate(t, func(e *exchange) {
		switch {
		case e.at < 25*time.Second:
			e.fail(codes.Unavailable, nil)
		case e.is("Acquire", 1):
			e.response = leftQueue(pb.LeftHow_LEFT_HOW_WAITED_OUT)
		case e.is("Acquire", 2):
			e.fail(codes.ResourceExhausted, nil)
		}
	}, func(f *fake) {
		f.wantError(f.Lead(f.Context(), "r", noWork), nil)
		f.wantCalls("Acquire1 Acquire1 Withdraw1 Acquire1 Release1")
	})
}

func TestNestedHoldSaysThatItsClientHasTheLock(t *testing.T) {
	const hint = "this client already holds s/slots/0; holds are not reentrant"
	count := recordLog(t)
	simulate(t, on("Acquire", func(e *exchange) {
		if e.acquire().WaitMs > 0 {
			e.response = leftQueue(pb.LeftHow_LEFT_HOW_WAITED_OUT)
		} else if e.number > 1 {
			e.response = &pb.AcquireResponse{Outcome: &pb.AcquireResponse_Held{Held: &pb.Held{Holder: "h"}}}
		}
	}), func(f *fake) {
		outer, _ := f.Lock(f.Context(), "s/slots/0")
		f.wantText(f.Hold(outer.Context(), "s/slots/0", f.mustNotRun), hint)
		f.wantText(f.HoldSlot(outer.Context(), "s", 1, f.mustNotRun), hint)
		f.wantText(f.Hold(outer.Context(), "s/slots/0", f.mustNotRun, WithWait(time.Second)), hint)
		equal(f, f.Hold(f.Context(), "s/slots/0", f.mustNotRun, WithWait(time.Second)).Error(),
			`fencepost: lock not acquired: "s/slots/0" did not become free in time; another hold of this client has s/slots/0`)
		f.wantError(outer.Unlock(f.Context()), nil)
		equal(f, f.Hold(f.Context(), "s/slots/0", f.mustNotRun).Error(), `fencepost: lock not acquired: "s/slots/0" is held by "h"`)
	})
	equal(t, count("a nested hold waits"), 1)
}

package fencepost

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// reasonIn returns "" if err has no loss.
func reasonIn(err error) LossReason {
	if loss, ok := errors.AsType[*LostError](err); ok && errors.Is(err, ErrLost) {
		return loss.Reason
	}
	return ""
}

func releaseEnded(how pb.EndedHow) *pb.ReleaseResponse {
	return &pb.ReleaseResponse{Outcome: &pb.ReleaseResponse_Ended{Ended: &pb.Ended{How: how}}}
}

func TestLossHasTheSameReasonEverywhere(t *testing.T) {
	ends := func(how pb.EndedHow) func(*exchange) { return func(e *exchange) { e.response = renewalEnded(how) } }
	for _, c := range []struct {
		want    LossReason
		renewal func(*exchange)
	}{
		{LossNotRenewed, (*exchange).hang},
		{LossExpired, ends(pb.EndedHow_ENDED_HOW_EXPIRED)},
		{LossRevoked, ends(pb.EndedHow_ENDED_HOW_REVOKED)},
		{LossSuperseded, ends(pb.EndedHow_ENDED_HOW_SUPERSEDED)},
		{LossReleased, ends(pb.EndedHow_ENDED_HOW_RELEASED)},
		{LossUnknown, ends(99)},
		{LossUnknown, func(e *exchange) { e.response = &pb.RenewResponse{Outcomes: []*pb.RenewOutcome{{}}} }},
		{LossMaximumHold, func(*exchange) {}},
	} {
		var heard error
		listener := func(e Event) {
			if e.Kind == EventLost {
				heard = e.Error
			}
		}
		setup{config: Config{Listener: listener}}.simulate(t, on("Renew", c.renewal), func(f *fake) {
			err := f.run(func(ctx context.Context, lease *Lease) error {
				<-ctx.Done()
				equal(f, reasonIn(context.Cause(ctx)), c.want)
				equal(f, reasonIn(lease.Check()), c.want)
				return ctx.Err()
			}, WithAtMost(5*time.Second))
			synctest.Wait()
			equal(f, reasonIn(err), c.want)
			equal(f, reasonIn(heard), c.want)
			equal(f, heard.(*LostError).Resource, "r")
			equal(f, strings.Contains(err.Error(), "stalled"), false)
			text, _ := json.Marshal(heard)
			equal(f, string(text), strconv.Quote(heard.Error()))
		})
	}
}

func TestOwnEndOfALeaseHasItsReason(t *testing.T) {
	for _, c := range []struct {
		want LossReason
		end  func(*fake, *Handle)
	}{
		{LossReleased, func(f *fake, handle *Handle) { handle.Unlock(f.Context()) }},
		{LossReleased, func(f *fake, handle *Handle) { handle.Detach(f.Context(), time.Minute) }},
		{LossClosed, func(f *fake, _ *Handle) { f.Close() }},
	} {
		simulate(t, nil, func(f *fake) {
			handle, _ := f.Lock(f.Context(), "r")
			c.end(f, handle)
			equal(f, reasonIn(handle.Check()), c.want)
		})
	}
}

func TestOwnLossComesBeforeThatOfANestedHold(t *testing.T) {
	inner, own := &LostError{Resource: "inner", Reason: LossNotRenewed}, &LostError{Resource: "r", Reason: LossRevoked}
	err := holdError(inner, own)
	equal(t, reasonIn(err), LossRevoked)
	equal(t, err.Error(), `fencepost: lock lost: "inner" (not_renewed) (fencepost: lock lost: "r" (revoked))`)
}

func TestEndOfAHoldReportsOnlyARevocationOrATakeOver(t *testing.T) {
	for how, want := range map[pb.EndedHow]LossReason{
		pb.EndedHow_ENDED_HOW_REVOKED:     LossRevoked,
		pb.EndedHow_ENDED_HOW_SUPERSEDED:  LossSuperseded,
		pb.EndedHow_ENDED_HOW_EXPIRED:     "",
		pb.EndedHow_ENDED_HOW_UNSPECIFIED: "",
	} {
		simulate(t, func(e *exchange) {
			switch e.method {
			case "Renew":
				e.response = renewalEnded(how)
			case "Release":
				e.response = releaseEnded(how)
			}
		}, func(f *fake) {
			equal(f, reasonIn(f.run(noWork)), want)
			equal(f, reasonIn(f.run(noWork, WithAtLeast(time.Second))), want)
		})
	}
}

func TestTakeOverAfterAFailedDetachIsNoLoss(t *testing.T) {
	simulate(t, func(e *exchange) {
		switch e.method {
		case "Renew":
			e.fail(codes.Unavailable, nil)
		case "Release":
			e.response = releaseEnded(pb.EndedHow_ENDED_HOW_SUPERSEDED)
		}
	}, func(f *fake) {
		f.wantError(f.run(func(ctx context.Context, lease *Lease) error {
			_, err := lease.Detach(ctx, time.Minute)
			f.wantText(err, "Renew failed")
			return nil
		}), nil)
	})
}

// stall moves the client's clock, while its timer stands still.
func (f *fake) stall(duration time.Duration) {
	synctest.Wait()
	f.suspended.Add(int64(duration))
}

func TestLossAfterAStallNamesTheLastFailureFirst(t *testing.T) {
	for _, timerRunsFirst := range []bool{false, true} {
		simulate(t, on("Renew", func(e *exchange) { e.fail(codes.Unavailable, nil) }), func(f *fake) {
			err := f.run(func(context.Context, *Lease) error {
				time.Sleep(1100 * ms)
				if f.stall(4250 * ms); timerRunsFirst {
					time.Sleep(time.Second)
				}
				return nil
			})
			equal(f, reasonIn(err), LossNotRenewed)
			f.wantText(err, "not renewed in time: the last renewal failed: node:")
			f.wantText(err, "scripted; also, this process was stalled for 4.2 s")
			f.wantText(err, "use a longer TTL than 3s")
		})
	}
}

func TestLossWithoutAStallNamesTheLastFailure(t *testing.T) {
	simulate(t, on("Renew", func(e *exchange) { e.fail(codes.Unavailable, nil) }), func(f *fake) {
		f.wantText(f.run(workFor(time.Minute)), "not renewed in time: the last renewal failed: node:")
	})
}

func TestStallBlamesNoHealthyNode(t *testing.T) {
	for _, c := range []struct {
		name, before string
		stallAfter   time.Duration
		renewal      func(*exchange)
	}{
		{"a timeout", "the last renewal timed out, because of the stall or an outage; also, ", 1600 * ms, (*exchange).hang},
		{"an outdated failure", "", 1600 * ms, func(e *exchange) {
			if e.number == 1 {
				e.fail(codes.Unavailable, nil)
			}
		}},
		{"a failure after the deadline", "", 1010 * ms, func(e *exchange) {
			e.delay(50 * ms)
			e.fail(codes.Unavailable, nil)
		}},
	} {
		simulate(t, on("Renew", c.renewal), func(f *fake) {
			err := f.run(func(ctx context.Context, _ *Lease) error {
				time.Sleep(c.stallAfter)
				f.stall(time.Minute)
				<-ctx.Done()
				return nil
			})
			if reasonIn(err) != LossNotRenewed || !strings.Contains(err.Error(), "in time: "+c.before+"this process was stalled for") {
				f.Errorf("%s: got %v", c.name, err)
			}
		})
	}
}

func TestOnlyLongStallsSinceTheLastRenewalCount(t *testing.T) {
	for _, c := range []struct {
		stalls, renewals int
		each             time.Duration
		isBlamed         bool
	}{{3, 0, 400 * ms, true}, {2, 0, 400 * ms, false}, {8, 0, 200 * ms, false}, {1, 1, 1500 * ms, false}} {
		simulate(t, on("Renew", func(e *exchange) {
			if e.number > c.renewals {
				e.hang()
			}
		}), func(f *fake) {
			err := f.run(func(ctx context.Context, _ *Lease) error {
				for range c.stalls {
					f.stall(c.each)
					time.Sleep(clockInterval)
				}
				<-ctx.Done()
				return nil
			})
			if reasonIn(err) != LossNotRenewed || strings.Contains(err.Error(), "stalled") != c.isBlamed {
				f.Errorf("%+v: got %v", c, err)
			}
		})
	}
}

func TestIdleTimeIsNoStall(t *testing.T) {
	simulate(t, on("Renew", (*exchange).hang), func(f *fake) {
		f.wantError(f.run(noWork), nil)
		time.Sleep(time.Minute)
		equal(f, f.renewer.stalls.total(f.now()), 0)
	})
}

func TestAnswerAfterTheDeadlineDoesNotHideTheStall(t *testing.T) {
	simulate(t, on("Renew", func(e *exchange) {
		e.delay(50 * ms)
		e.response = renewalEnded(pb.EndedHow_ENDED_HOW_EXPIRED)
	}), func(f *fake) {
		f.wantText(f.run(func(ctx context.Context, _ *Lease) error {
			time.Sleep(1010 * ms)
			f.stall(time.Minute)
			<-ctx.Done()
			return nil
		}), "stalled")
	})
}

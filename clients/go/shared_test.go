package fencepost

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/guard"
)

// grantAt returns a grant of the lock "s", whose token has this distance from the caller's.
func grantAt(suffix string, distance int64) *pb.Grant {
	return &pb.Grant{Resource: "s/" + suffix, Holder: fmt.Sprint("holder", distance), Token: &pb.Token{Value: uint64(testToken + distance)}}
}

func eventAt(kind string, distance int64) *pb.WatchEvent {
	return &pb.WatchEvent{Kind: pb.WatchEventKind(pb.WatchEventKind_value["WATCH_EVENT_KIND_"+kind]), Token: grantAt("", distance).Token}
}

func messageOf(events ...*pb.WatchEvent) *pb.WatchResponse { return &pb.WatchResponse{Events: events} }

// oneWatch sends a message every 700 ms.
func oneWatch(messages ...*pb.WatchResponse) setup {
	return slotWatches(1, func(request *pb.WatchRequest, stream grpc.ServerStream) error {
		for _, message := range messages {
			time.Sleep(700 * ms)
			stream.SendMsg(message)
		}
		return staySilent(request, stream)
	})
}

// earlierUntil shows an earlier grant on each side for some time.
func earlierUntil(end time.Duration) func(*exchange) {
	return func(e *exchange) {
		if e.at < end && e.method == "Inspect" {
			e.response = &pb.InspectResponse{Grant: grantAt("exclusive", -1)}
		} else if e.at < end && e.method == "List" {
			e.response = &pb.ListResponse{Grants: []*pb.Grant{grantAt("shared/255", -1)}}
		}
	}
}

// A side of a shared lock is named after the method with which it reads the other.
type side struct{ read string }

var sharedSide, exclusiveSide = side{"Inspect"}, side{"List"}

func (s side) run(f *fake, work func(context.Context, *Lease) error, options ...Option) error {
	return s.hold(f.Context(), f, "s", work, append([]Option{WithTTL(testTTL), WithWait(time.Minute)}, options...)...)
}

func (s side) hold(ctx context.Context, f *fake, name string, work func(context.Context, *Lease) error, options ...Option) error {
	if s == sharedSide {
		return f.HoldShared(ctx, name, work, options...)
	}
	return f.HoldExclusive(ctx, name, func(ctx context.Context, e *ExclusiveLease) error { return work(ctx, e.lease) }, options...)
}

func eachSide(t *testing.T, test func(*testing.T, side)) {
	t.Run("shared", func(t *testing.T) { test(t, sharedSide) })
	t.Run("exclusive", func(t *testing.T) { test(t, exclusiveSide) })
}

func TestExclusiveLeasePresentsOneTokenToAllMarks(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		f.wantError(f.HoldExclusive(f.Context(), "s", func(ctx context.Context, lease *ExclusiveLease) error {
			all := lease.Sequencers()
			equal(f, len(all), 257)
			for i, suffix := range map[int]string{0: "exclusive", 1: "shared/0", 3: "shared/10", 256: "shared/99"} {
				equal(f, all[i], guard.Sequencer{Issuer: "test", Resource: "s/" + suffix, Token: testToken})
			}
			f.wantText(f.Admit(ctx, lease), "fenced transaction")
			encoded, err := json.Marshal(lease)
			equal(f, strings.Count(fmt.Sprintf("%v %s", lease, encoded), "9007199254740993"), 2)
			return err
		}), nil)
	})
}

func TestStuckReadDelaysNoEndOfASharedWait(t *testing.T) {
	released := eventAt("RELEASED", -1)
	foreign := &pb.WatchResponse{Header: &pb.ResponseHeader{ClusterId: "new"}, Events: []*pb.WatchEvent{released}}
	eachSide(t, func(t *testing.T, s side) {
		for _, c := range []struct {
			message        *pb.WatchResponse
			wait, deadline time.Duration
			want           error
		}{
			{messageOf(released), time.Hour, time.Hour, nil},
			{messageOf(released, eventAt("REVOKED", 0)), time.Hour, time.Hour, ErrLost},
			{foreign, time.Hour, time.Hour, ErrLost},
			{messageOf(), 1400 * ms, time.Hour, ErrNotAcquired},
			{messageOf(), time.Hour, 1400 * ms, context.DeadlineExceeded},
		} {
			oneWatch(messageOf(), c.message).simulate(t, on(s.read, func(e *exchange) {
				if earlierUntil(time.Hour)(e); e.number > 1 {
					e.hang()
				}
			}), func(f *fake) {
				ctx, cancel := context.WithTimeout(f.Context(), c.deadline)
				defer cancel()
				work := f.mustNotRun
				if c.want == nil {
					work = noWork
				}
				f.wantError(s.hold(ctx, f, "s", work, WithWait(c.wait)), c.want)
				equal(f, f.elapsed(), 1400*ms)
				f.wantCalls(fmt.Sprintf("Acquire1 %[1]s1 %[1]s1 Release1", s.read))
			})
		}
	})
}

func TestReadThatEndsASharedWaitIsFollowedByARenewal(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		simulate(t, earlierUntil(ms), func(f *fake) {
			f.wantError(s.run(f, noWork), nil)
			between(f, f.elapsed(), 50*ms, 100*ms)
			f.wantCalls(fmt.Sprintf("Acquire1 %[1]s1 %[1]s1 Renew1 Release1", s.read))
		})
		oneWatch().simulate(t, func(e *exchange) {
			if earlierUntil(ms)(e); e.method == "Renew" {
				e.response = renewalEnded(pb.EndedHow_ENDED_HOW_REVOKED)
			}
		}, func(f *fake) {
			f.wantError(s.run(f, f.mustNotRun, WithTTL(time.Minute)), ErrLost)
			between(f, f.elapsed(), 500*ms, time.Second)
		})
	})
}

func TestSharedWaitWithoutAWatchBacksOff(t *testing.T) {
	simulate(t, earlierUntil(time.Hour), func(f *fake) {
		f.wantError(sharedSide.run(f, f.mustNotRun), ErrNotAcquired)
		between(f, len(f.calls("Inspect")), 60, 125)
	})
}

func TestFailedReadOfTheOtherSideProvesNothing(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		for _, c := range []struct {
			from int
			code codes.Code
			want string
		}{
			{1, codes.PermissionDenied, `read = ["s/"]`},
			{2, codes.PermissionDenied, `read = ["s/"]`},
			{1, codes.Unavailable, "Unavailable"},
			{2, codes.Unavailable, "ended in an outage"},
		} {
			simulate(t, on(s.read, func(e *exchange) {
				if earlierUntil(time.Hour)(e); e.number >= c.from {
					e.fail(c.code, nil)
				}
			}), func(f *fake) {
				f.wantText(s.run(f, f.mustNotRun, WithWait(15*time.Second)), c.want)
				equal(f, f.elapsed() >= 15*time.Second, c.code == codes.Unavailable)
				equal(f, len(f.calls("Release")), 1)
			})
		}
	})
}

func TestExpiryInASharedWaitStartsAgainWithoutEvents(t *testing.T) {
	wantEvents(t, func(e *exchange) {
		if e.is("List", 1) {
			e.delay(time.Hour)
		} else if e.is("Renew", 1) {
			e.response = renewalEnded(pb.EndedHow_ENDED_HOW_EXPIRED)
		}
	}, func(f *fake) {
		time.AfterFunc(450*ms, func() { f.suspended.Store(int64(500 * ms)) }) // The renewal precedes the read's timeout.
		f.wantText(exclusiveSide.run(f, workFor(time.Hour), WithAtMost(300*ms)), "maximum")
		first, second := f.calls("Acquire")[0].acquire(), f.last("Acquire").acquire()
		equal(f, second.Holder, first.Holder)
		equal(f, second.WaitMs, 59_500)
		equal(f, len(f.calls("List")), 2)
	}, "acquired s/exclusive 1s", "lost s/exclusive 300ms!")
}

func TestSuspendInASharedWaitStartsAgain(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		simulate(t, earlierUntil(time.Hour), func(f *fake) {
			time.AfterFunc(time.Second, func() { f.suspended.Store(int64(testTTL)) })
			f.wantError(s.run(f, f.mustNotRun, WithWait(2*time.Second)), ErrNotAcquired)
			equal(f, f.elapsed(), 2*time.Second)
			equal(f, len(f.calls("Release")), 2)
		})
	})
}

func TestLossByAnOutageInASharedWaitIsReportedAsUnavailable(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.method == "Inspect" || e.method == "Renew" || e.method == "Release" {
			e.fail(codes.Unavailable, nil)
		}
	}, func(f *fake) {
		err := sharedSide.run(f, f.mustNotRun, WithWait(0))
		f.wantError(err, ErrLost)
		equal(f, f.reasonOf(err), ReasonUnavailable)
	})
}

func TestRefusalBesideAPlainLockKeepsTheNodeAndItsMessage(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		// With some of these waits, the deadline comes during an attempt.
		for wait := time.Duration(0); wait < 600*ms; wait += 40 * ms {
			simulate(t, on("Acquire", func(e *exchange) {
				e.delay(50 * ms)
				e.failFor("LIMIT", codes.ResourceExhausted, map[string]string{"effect": "none", "retry_after_ms": "500"})
			}), func(f *fake) {
				err := s.run(f, f.mustNotRun, WithWait(wait))
				f.wantText(err, "scripted")
				equal(f, IsTemporary(err) && !f.hadEffect(err), true)
				between(f, f.elapsed(), wait+10*time.Second, wait+10010*ms)
				equal(f, slices.ContainsFunc(f.calls("Acquire"), func(e *exchange) bool { return e.node != 1 }), false)
				equal(f, f.router.current.Load().isPreferable() && f.window.size == openWindow, true)
			})
		}
	})
}

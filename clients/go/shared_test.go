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

func TestBadSharedLockSendsNothingAndAFreeOneTakesTwoCalls(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		simulate(t, nil, func(f *fake) {
			wantInvalid(f, s.hold(f.Context(), f, strings.Repeat("é", 150), noWork), "resource")
			wantInvalid(f, s.run(f, noWork, WithOwner("job")), "owner")
			wantInvalid(f, sharedSide.run(f, noWork, WithAtLeast(time.Second)), "atLeast")
			f.wantError(s.hold(f.Context(), f, strings.Repeat("é", 149), func(ctx context.Context, lease *Lease) error {
				_, err := lease.Detach(ctx, time.Minute)
				wantInvalid(f, err, "lease")
				return lease.Check()
			}), nil)
			f.wantCalls("Acquire1 " + s.read + "1 Release1")
		})
	})
}

func afterTokens(reads []*exchange) (tokens []uint64) {
	for _, e := range reads {
		tokens = append(tokens, e.request.(interface{ GetAfterToken() uint64 }).GetAfterToken())
	}
	return tokens
}

func TestOnlyTheFirstReadOfTheOtherSideNamesTheOwnToken(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		simulate(t, on(s.read, func(e *exchange) {
			if e.number == 1 {
				e.fail(codes.Unavailable, nil)
			} else if e.number == 2 {
				earlierUntil(time.Hour)(e)
			}
		}), func(f *fake) {
			f.wantError(s.run(f, noWork), nil)
			equal(f, fmt.Sprint(afterTokens(f.calls(s.read))), fmt.Sprint([]uint64{testToken, testToken, 0}))
		})
	})
}

func TestEachPageAfterTheGrantNamesTheTokenButNoSearchForASlot(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.is("List", 1) {
			e.response = &pb.ListResponse{NextPageToken: "next"}
		} else if e.is("Acquire", 2) {
			e.response = leftQueue(pb.LeftHow_LEFT_HOW_WAITED_OUT)
		}
	}, func(f *fake) {
		f.wantError(exclusiveSide.run(f, noWork), nil)
		f.wantError(sharedSide.run(f, noWork), nil)
		equal(f, fmt.Sprint(afterTokens(f.calls("List"))), fmt.Sprint([]uint64{testToken, testToken, 0}))
	})
}

func TestMistakesWithASharedLockGetOneWarningEach(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		count := recordLog(t)
		simulate(t, nil, func(f *fake) {
			wantInvalid(f, exclusiveSide.hold(f.Context(), f, "invalid/", noWork, WithAtLeast(time.Second), WithTTL(ms)), "ttl")
			f.wantError(s.hold(f.Context(), f, "correct", noWork), nil)
			for _, name := range []string{"first", "second"} {
				f.wantError(s.hold(f.Context(), f, name+"/", noWork), nil)
				f.wantError(exclusiveSide.hold(f.Context(), f, name, noWork, WithAtLeast(time.Second)), nil)
			}
		})
		equal(t, count(`the shared lock "first/" ends with a slash, so it is a different lock from "first": only access`), 1)
		equal(t, count(`the exclusive hold of "first" has a minimum hold, which blocks all shared holders`), 1)
		equal(t, count("fencepost: "), 2)
	})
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

func TestExclusiveCallerWaitsOnlyForLowerTokensOfSlots(t *testing.T) {
	script := on("List", func(e *exchange) {
		e.header.AppliedIndex = uint64(40 + e.number)
		e.response = &pb.ListResponse{Grants: []*pb.Grant{grantAt("shared/0", -1), grantAt("shared/01", -7)}, NextPageToken: "next"}
		if e.request.(*pb.ListRequest).PageToken != "" {
			e.response = &pb.ListResponse{Grants: []*pb.Grant{grantAt("shared/256", -8), grantAt("shared/3", 1), grantAt("shared/4", -2)}}
		}
	})
	simulate(t, script, func(f *fake) {
		f.wantText(exclusiveSide.run(f, f.mustNotRun, WithWait(0), WithAtLeast(time.Hour)), `not acquired: "s" is held by "holder-2"`)
		f.wantCalls("Acquire1 List1 List1 Release1")
	})
	slotWatches(1, func(request *pb.WatchRequest, stream grpc.ServerStream) error {
		equal(t, request.GetPrefix(), "s/")
		equal(t, request.After.Index, 41)
		stream.SendMsg(messageOf(eventAt("RELEASED", -1), eventAt("GRANTED", -2), eventAt("GRANTED", 0)))
		time.Sleep(5 * time.Second) // The reads meanwhile still show both grants.
		stream.SendMsg(messageOf(eventAt("EXPIRED", -2)))
		return staySilent(request, stream)
	}).simulate(t, script, func(f *fake) {
		f.wantError(exclusiveSide.run(f, noWork), nil)
		equal(f, f.elapsed(), 5*time.Second)
	})
}

func TestSharedCallerTriesFourSlotsAndThenWaitsForAFreeOne(t *testing.T) {
	for _, c := range []struct {
		free  int
		wait  time.Duration
		want  error
		calls string
	}{
		{2, time.Minute, nil, strings.Repeat("Acquire1 List1 ", 3) + "Acquire1 Acquire1 Inspect1 Release1"},
		{2, 0, ErrNotAcquired, strings.Repeat("Acquire1 List1 ", 3) + "Acquire1"},
		{0, time.Minute, nil, "Acquire1 List1 Acquire1 Inspect1 Release1"},
		{0, 0, ErrNotAcquired, "Acquire1 List1"},
	} {
		simulate(t, func(e *exchange) {
			if page, ok := e.response.(*pb.ListResponse); ok {
				for n := c.free; n < 256; n++ {
					page.Grants = append(page.Grants, grantAt(fmt.Sprint("shared/", n), -1))
				}
			} else if e.method == "Acquire" && e.acquire().WaitMs == 0 {
				e.refuse()
			}
		}, func(f *fake) {
			f.wantError(sharedSide.run(f, noWork, WithWait(c.wait)), c.want)
			f.wantCalls(c.calls)
			if tried := strings.Fields(f.resources("Acquire")); len(tried) == 5 {
				equal(f, fmt.Sprint(slices.Sorted(slices.Values(tried[3:]))), "[s/shared/0 s/shared/1]")
			}
		})
	}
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

func TestWatchThatLagsBehindAReadSavesNoRenewal(t *testing.T) {
	oneWatch(messageOf(), messageOf(eventAt("RELEASED", -1))).simulate(t, on("List", func(e *exchange) {
		if earlierUntil(time.Hour)(e); e.number == 1 {
			e.response = &pb.ListResponse{Grants: []*pb.Grant{grantAt("shared/0", -2), grantAt("shared/255", -1)}}
		}
	}), func(f *fake) {
		f.wantError(exclusiveSide.run(f, noWork, WithTTL(time.Minute)), nil)
		equal(f, len(f.calls("Renew")), 1)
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

func TestNewClusterEndsASharedWaitAsALoss(t *testing.T) {
	simulate(t, func(e *exchange) {
		if earlierUntil(ms)(e); e.at >= ms {
			e.header.ClusterId = "new"
			if state, ok := e.response.(*pb.StatusResponse); ok {
				state.Floor = testToken + 1
			}
		}
	}, func(f *fake) {
		f.wantError(sharedSide.run(f, f.mustNotRun, WithTTL(time.Minute)), ErrLost)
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

func TestBusySharedLockIsReportedWithItsName(t *testing.T) {
	wantEvents(t, earlierUntil(time.Hour), func(f *fake) {
		f.wantError(sharedSide.run(f, f.mustNotRun, WithWait(2*time.Second)), ErrNotAcquired)
	}, "not_acquired s 2s")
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

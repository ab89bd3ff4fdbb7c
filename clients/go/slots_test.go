package fencepost

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// list answers a List with these resources below "s/slots/".
func (e *exchange) list(suffixes ...string) *pb.ListResponse {
	page := &pb.ListResponse{}
	for _, suffix := range suffixes {
		page.Grants = append(page.Grants, &pb.Grant{Resource: "s/slots/" + suffix})
	}
	e.response = page
	return page
}

func (e *exchange) refuse() {
	e.response = &pb.AcquireResponse{Outcome: &pb.AcquireResponse_Held{Held: &pb.Held{Holder: "other"}}}
}

// fullUntil shows both slots as held for some time.
func fullUntil(end time.Duration) func(*exchange) {
	return on("List", func(e *exchange) {
		if e.at < end {
			e.list("0", "1")
		}
	})
}

func (f *fake) runSlot(work func(context.Context, *Lease) error, wait time.Duration) error {
	return f.HoldSlot(f.Context(), "s", 2, work, WithTTL(testTTL), WithWait(wait))
}

// resources returns those of all calls of a method, with spaces between them.
func (f *fake) resources(method string) string {
	var names []string
	for _, e := range f.calls(method) {
		names = append(names, e.request.(interface{ GetResource() string }).GetResource())
	}
	return strings.Join(names, " ")
}

func TestBadSemaphoreSendsNothing(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		wantInvalid(f, f.HoldSlot(f.Context(), "s", 0, noWork), "slots")
		wantInvalid(f, f.HoldSlot(f.Context(), "s", 65, noWork), "slots")
		wantInvalid(f, f.HoldSlot(f.Context(), strings.Repeat("é", 149), 1, noWork), "resource")
		wantInvalid(f, f.HoldSlot(f.Context(), "s", 1, nil), "work")
		f.wantCalls("")
		f.wantError(f.HoldSlot(f.Context(), strings.Repeat("é", 148), 64, noWork), nil)
	})
}

func TestLowestFreeSlotOfAllPagesIsTaken(t *testing.T) {
	simulate(t, func(e *exchange) {
		switch {
		case e.is("List", 1):
			e.list("0", "01").NextPageToken = "next"
		case e.is("List", 2):
			e.list("2", "3/x")
		case e.is("Acquire", 1):
			e.refuse()
		}
	}, func(f *fake) {
		f.wantError(f.HoldSlot(f.Context(), "s", 5, func(_ context.Context, lease *Lease) error {
			equal(f, lease.Resource(), "s/slots/3")
			return nil
		}), nil)
		equal(f, f.calls("List")[1].request.(*pb.ListRequest).PageToken, "next")
		equal(f, f.resources("Acquire"), "s/slots/1 s/slots/3")
		equal(f, f.resources("Release"), "s/slots/3")
	})
}

func TestNewcomerDoesNotPassTheQueue(t *testing.T) {
	simulate(t, on("List", func(e *exchange) { e.list("queue") }), func(f *fake) {
		f.wantError(f.runSlot(f.mustNotRun, 0), ErrNotAcquired)
		f.wantCalls("List1")
	})
}

func TestFirstWaiterPollsAndSurvivesTheLossOfTheQueueLock(t *testing.T) {
	simulate(t, func(e *exchange) {
		fullUntil(2950 * ms)(e)
		if e.method == "Renew" {
			e.response = renewalEnded(pb.EndedHow_ENDED_HOW_REVOKED)
		}
	}, func(f *fake) {
		f.wantError(f.runSlot(func(ctx context.Context, _ *Lease) error {
			equal(f, f.elapsed(), 3*time.Second)
			time.Sleep(ms)
			equal(f, f.resources("Release"), "s/slots/queue")
			return ctx.Err()
		}, time.Minute), nil)
		queue, slot := f.calls("Acquire")[0].acquire(), f.calls("Acquire")[1].acquire()
		equal(f, fmt.Sprint(queue.TtlMs, queue.WaitMs, slot.TtlMs, slot.WaitMs), "5000 60000 3000 0")
		equal(f, queue.Holder, slot.Holder)
		equal(f, len(f.calls("Renew")), 1)
	})
}

func TestQueueLockIsReleasedWithoutASlot(t *testing.T) {
	simulate(t, fullUntil(time.Hour), func(f *fake) {
		f.wantError(f.runSlot(f.mustNotRun, 250*ms), ErrNotAcquired)
		equal(f, f.elapsed(), 250*ms)
		ctx, cancel := context.WithTimeout(f.Context(), 250*ms)
		defer cancel()
		f.wantError(f.HoldSlot(ctx, "s", 2, f.mustNotRun, WithWait(time.Minute)), context.DeadlineExceeded)
		time.AfterFunc(250*ms, func() { f.Close() })
		f.wantError(f.runSlot(f.mustNotRun, time.Minute), ErrClosed)
		f.Close()
		equal(f, f.resources("Release"), "s/slots/queue s/slots/queue s/slots/queue")
	})
}

func TestFailedAcquireOfASlotEndsTheHold(t *testing.T) {
	simulate(t, func(e *exchange) {
		fullUntil(50 * ms)(e)
		if e.is("Acquire", 2) {
			e.fail(codes.PermissionDenied, nil)
		}
	}, func(f *fake) {
		equal(f, status.Code(f.runSlot(f.mustNotRun, time.Minute)), codes.PermissionDenied)
		equal(f, f.resources("Withdraw"), "s/slots/0")
		equal(f, f.resources("Release"), "s/slots/queue")
	})
}

func TestSlowReleaseOfTheQueueLockDoesNotDelayTheWork(t *testing.T) {
	simulate(t, func(e *exchange) {
		fullUntil(50 * ms)(e)
		if release, ok := e.request.(*pb.ReleaseRequest); ok && release.Resource == "s/slots/queue" {
			e.hang()
		}
	}, func(f *fake) {
		f.wantError(f.runSlot(func(context.Context, *Lease) error {
			equal(f, f.elapsed(), 100*ms)
			return nil
		}, time.Minute), nil)
		equal(f, f.elapsed(), 1100*ms)
	})
}

func TestEndOfTheHoldWaitsForTheReleaseOfTheQueueLock(t *testing.T) {
	for isCancelled, end := range map[bool]time.Duration{false: 600 * ms, true: 350 * ms} {
		simulate(t, func(e *exchange) {
			fullUntil(50 * ms)(e)
			if release, ok := e.request.(*pb.ReleaseRequest); ok && release.Resource == "s/slots/queue" {
				e.delay(500 * ms)
			}
		}, func(f *fake) {
			ctx, cancel := context.WithCancel(f.Context())
			defer cancel()
			f.wantError(f.HoldSlot(ctx, "s", 2, func(context.Context, *Lease) error {
				if isCancelled {
					cancel()
				}
				return nil
			}, WithWait(time.Minute)), nil)
			equal(f, f.elapsed(), end)
		})
	}
}

// behind keeps the caller at a position in the queue.
func behind(e *exchange, position uint32) {
	if e.method == "Inspect" {
		e.response = &pb.InspectResponse{Queue: position + 5, Position: position}
	} else if e.method == "Acquire" && e.acquire().WaitMs > 0 {
		e.hang()
	}
}

func TestWaiterTakesASpareSlotAndLeavesTheQueue(t *testing.T) {
	simulate(t, func(e *exchange) {
		behind(e, 2)
		if e.method == "List" && e.number < 3 {
			e.list("queue", "0", "1", "2")
		} else if e.method == "List" {
			e.list("queue", "1")
		}
	}, func(f *fake) {
		f.wantError(f.HoldSlot(f.Context(), "s", 4, noWork, WithWait(time.Minute)), nil)
		f.Close()
		equal(f, f.resources("Acquire"), "s/slots/queue s/slots/3")
		equal(f, f.resources("Withdraw"), "s/slots/queue")
		equal(f, f.calls("Inspect")[0].request.(*pb.InspectRequest).Holder, f.calls("Acquire")[0].acquire().Holder)
	})
}

func TestWaiterBehindOthersOutlastsOnlyALimitWithoutEffect(t *testing.T) {
	for _, c := range []struct {
		reason, effect string
		want           codes.Code
	}{
		{"LIMIT", "none", codes.OK},
		{"LIMIT", "unknown", codes.ResourceExhausted},
		{"DISK_FULL", "none", codes.ResourceExhausted},
	} {
		simulate(t, func(e *exchange) {
			behind(e, 1)
			switch {
			case e.is("List", 1):
				e.list("queue", "0", "1")
			case e.is("Acquire", 2):
				e.failFor(c.reason, codes.ResourceExhausted, map[string]string{"effect": c.effect})
			}
		}, func(f *fake) {
			equal(f, status.Code(f.runSlot(noWork, time.Minute)), c.want)
		})
	}
}

func TestWaiterFarBackInspectsRarelyAndNeverLists(t *testing.T) {
	simulate(t, func(e *exchange) {
		behind(e, 60)
		fullUntil(time.Hour)(e)
	}, func(f *fake) {
		ctx, cancel := context.WithTimeout(f.Context(), 10*time.Minute)
		defer cancel()
		f.wantError(f.HoldSlot(ctx, "s", 2, f.mustNotRun, WithWait(time.Hour)), context.DeadlineExceeded)
		equal(f, len(f.calls("List")), 1)
		inspects := f.calls("Inspect")
		equal(f, len(inspects) < 30, true)
		equal(f, inspects[1].at-inspects[0].at, 3*time.Second)
		equal(f, inspects[len(inspects)-1].at-inspects[len(inspects)-2].at, time.Minute)
	})
}

func TestWaiterAsksNothingWhileItsOwnClientLeavesNoSpareSlot(t *testing.T) {
	simulate(t, func(e *exchange) {
		behind(e, 60)
		fullUntil(time.Hour)(e)
	}, func(f *fake) {
		for _, patience := range []time.Duration{time.Second, 3 * time.Second} {
			ctx, cancel := context.WithTimeout(f.Context(), patience)
			defer cancel()
			go f.HoldSlot(ctx, "s", 1, f.mustNotRun, WithWait(time.Hour))
			time.Sleep(400 * ms)
		}
		f.wantCalls("List1 Acquire1 Inspect1 Acquire1")
		time.Sleep(3 * time.Second)
		equal(f, len(f.calls("Inspect")), 2) // The second waiter asks once the first has left.
		f.Close()
		equal(f, len(f.slotCallers.searching)+len(f.slotCallers.queued), 0)
	})
}

func TestCrowdQueuesAfterOneLostRace(t *testing.T) {
	const crowd = 2*maxRacersPerSlot + 1
	simulate(t, on("Acquire", func(e *exchange) {
		e.delay(10 * ms)
		e.refuse()
	}), func(f *fake) {
		var group sync.WaitGroup
		for range crowd {
			group.Go(func() { f.wantError(f.runSlot(f.mustNotRun, time.Second), ErrNotAcquired) })
		}
		group.Wait()
		equal(f, len(f.calls("List")), crowd)
	})
}

func TestCallerThatKeepsLosingRacesQueues(t *testing.T) {
	simulate(t, on("Acquire", func(e *exchange) {
		if e.number <= arrivalTries {
			e.refuse()
		}
	}), func(f *fake) {
		f.wantError(f.HoldSlot(f.Context(), "s", 64, noWork, WithWait(time.Minute)), nil)
		tried := strings.Fields(f.resources("Acquire"))
		equal(f, tried[0], "s/slots/0")
		// Three random slots are all the lowest one in 1 of 262,144 runs.
		equal(f, strings.Join(tried[1:arrivalTries], " ") == "s/slots/0 s/slots/0 s/slots/0", false)
		equal(f, strings.Join(tried[arrivalTries:], " "), "s/slots/queue s/slots/0")
	})
}

func TestListOutlastsAnOutageOnlyWithAWait(t *testing.T) {
	simulate(t, on("List", func(e *exchange) {
		if e.at < 30*time.Second {
			e.fail(codes.Unavailable, nil)
		}
	}), func(f *fake) {
		equal(f, status.Code(f.runSlot(f.mustNotRun, 0)), codes.Unavailable)
		f.wantError(f.runSlot(noWork, time.Minute), nil)
	})
}

func TestSlotBeyondTheOwnNumberWarnsOnce(t *testing.T) {
	var output bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&output)
	simulate(t, on("List", func(e *exchange) { e.list("0", "02", "1", "2", "64", "7") }), func(f *fake) {
		f.wantError(f.runSlot(f.mustNotRun, time.Second), ErrNotAcquired)
	})
	equal(t, strings.Count(output.String(), "WARN"), 1)
	equal(t, strings.Contains(output.String(), "held=s/slots/2 slots=2"), true)
}

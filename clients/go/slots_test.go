package fencepost

import (
	"context"
	"strings"
	"testing"
	"time"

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

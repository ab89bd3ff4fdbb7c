package fencepost

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

var refuseAsRevoked = on("Renew", func(e *exchange) { e.response = renewalEnded(pb.EndedHow_ENDED_HOW_REVOKED) })

// With this TTL, the first renewal comes after 8 s, and the deadline after the timeout of Close.
const revokedTTL = 24 * time.Second

func TestCloseReleasesARevokedLockOnlyAfterItsWork(t *testing.T) {
	for _, closeAt := range []time.Duration{7 * time.Second, 9 * time.Second} {
		simulate(t, refuseAsRevoked, func(f *fake) {
			handle, _ := f.Lock(f.Context(), "r", WithTTL(revokedTTL))
			time.AfterFunc(12*time.Second, func() { handle.Unlock(f.Context()) })
			time.Sleep(closeAt)
			f.Close()
			f.wantCalls("Acquire1 Renew1 Release1")
			equal(f, f.calls("Release")[0].at, f.calls("Acquire")[0].at+12*time.Second)
		})
		simulate(t, refuseAsRevoked, func(f *fake) {
			handle, _ := f.Lock(f.Context(), "r", WithTTL(revokedTTL))
			time.Sleep(closeAt)
			f.Close()
			f.wantError(handle.Unlock(f.Context()), ErrLost)
			f.wantCalls("Acquire1 Renew1")
		})
	}
}

func TestRevocationEndsTheMinimum(t *testing.T) {
	simulate(t, refuseAsRevoked, func(f *fake) {
		equal(f, reasonIn(f.run(workFor(time.Hour), WithAtLeast(time.Minute))), LossRevoked)
		f.wantCalls("Acquire1 Renew1 Release1")
	})
}

func TestGrantThatIsRevokedBeforeItsClaimIsReleased(t *testing.T) {
	simulate(t, func(e *exchange) {
		if refuseAsRevoked(e); e.method == "Acquire" {
			e.grantFromQueue()
		} else if e.method == "Resume" {
			e.response.(*pb.ResumeResponse).GetGranted().Replayed = true
		}
	}, func(f *fake) {
		f.wantText(f.run(f.mustNotRun), "revoked")
		text := ticket{Resource: "r", Holder: "h", Token: testToken, Issuer: "test"}.String()
		f.wantError(f.Resume(f.Context(), text, f.mustNotRun), ErrTicketRefused)
		f.wantCalls("Acquire1 Renew1 Release1 Resume1 Renew1 Release1")
	})
}

func TestLastRenewalIsFinishedOnlyAfterTheWork(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		f.wantError(f.run(noWork, WithAtLeast(time.Minute)), nil)
		f.wantError(f.run(func(_ context.Context, lease *Lease) error {
			defer time.Sleep(time.Second)
			return lease.MoveAtMost(ms)
		}, WithAtLeast(time.Minute), WithKeepAfterFailure()), ErrLost)
		f.wantCalls("Acquire1 Renew1 Acquire1 Renew1")
		for i, e := range f.calls("Renew") {
			equal(f, e.request.(*pb.RenewRequest).Items[0].Finished, i == 0)
		}
	})
}

func TestPendingRevocationEndsOnlyTheWaitersOwnGrant(t *testing.T) {
	eachSide(t, func(t *testing.T, s side) {
		slotWatches(1, func(request *pb.WatchRequest, stream grpc.ServerStream) error {
			equal(t, request.PendingRevocations, true)
			stream.SendMsg(messageOf(eventAt("REVOCATION_PENDING", -1)))
			time.Sleep(700 * ms)
			stream.SendMsg(messageOf(eventAt("REVOKED", -1), eventAt("REVOCATION_PENDING", 0)))
			return staySilent(request, stream)
		}).simulate(t, earlierUntil(time.Hour), func(f *fake) {
			equal(f, reasonIn(s.run(f, f.mustNotRun)), LossRevoked)
			equal(f, len(f.calls("Release")), 1)
		})
	})
}

func TestPendingRevocationFreesNoSlot(t *testing.T) {
	watch, event := newSlotWatch([]string{"s/slots/0"}), eventAt("REVOCATION_PENDING", -1)
	event.Resource = "s/slots/0"
	watch.update(true, []*pb.WatchEvent{event})
	slot, _ := watch.take()
	equal(t, slot, "")
}

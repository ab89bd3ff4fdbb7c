package fencepost

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// slotWatches answers count watches with a progress report and then the script. One more panics.
func slotWatches(count int, script func(*pb.WatchRequest, grpc.ServerStream) error) setup {
	s := watches(slices.Repeat([]func(*pb.WatchRequest, grpc.ServerStream) error{func(request *pb.WatchRequest, stream grpc.ServerStream) error {
		stream.SendMsg(&pb.WatchResponse{})
		return script(request, stream)
	}}, count)...)
	s.config.SingleCalls = true
	return s
}

func staySilent(_ *pb.WatchRequest, stream grpc.ServerStream) error {
	<-stream.Context().Done()
	return nil
}

func TestFirstWaiterPollsQuietlyAfterItsWatchFails(t *testing.T) {
	count := recordLog(t)
	for _, code := range []codes.Code{codes.OK, codes.PermissionDenied, codes.ResourceExhausted, codes.Unavailable} {
		slotWatches(1, func(*pb.WatchRequest, grpc.ServerStream) error {
			time.Sleep(4250 * ms)
			return status.Error(code, "scripted")
		}).simulate(t, fullUntil(4400*ms), func(f *fake) {
			f.wantError(f.runSlot(noWork, time.Minute), nil)
			equal(f, f.elapsed(), 4450*ms)
			equal(f, len(f.calls("List")), 2+4+3)
			equal(f, f.last("Acquire").node, 1)
		})
	}
	equal(t, count("WARN"), 0)
}

func TestFirstWaiterPollsIfTheNodeOfItsWatchFreezes(t *testing.T) {
	slotWatches(1, staySilent).simulate(t, func(e *exchange) {
		if fullUntil(time.Hour)(e); e.node == 1 && e.at > 0 {
			e.hang()
		}
	}, func(f *fake) {
		f.wantError(f.runSlot(f.mustNotRun, 5*time.Second), ErrNotAcquired)
		between(f, len(f.calls("List")), 25, 50)
	})
}

func TestClientLimitsItsWatchesOfSlots(t *testing.T) {
	var opened atomic.Int64
	slotWatches(3*maxPrefixWatches, func(request *pb.WatchRequest, stream grpc.ServerStream) error {
		opened.Add(1)
		return staySilent(request, stream)
	}).simulate(t, fullUntil(time.Hour), func(f *fake) {
		for range 2 {
			var group sync.WaitGroup
			for range maxPrefixWatches + 5 {
				group.Go(func() { f.wantError(f.runSlot(f.mustNotRun, 50*ms), ErrNotAcquired) })
			}
			group.Wait()
			time.Sleep(ms)
			equal(f, opened.Swap(0), maxPrefixWatches)
		}
	})
}

package fencepost

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// grantTogether grants all waiters after 2 s, and passes their claims to a script after 50 ms.
func grantTogether(onClaims func(*exchange, []*pb.RenewItem)) func(*exchange) {
	return func(e *exchange) {
		switch request := e.request.(type) {
		case *pb.AcquireRequest:
			e.delay(2*time.Second - e.at)
			e.grantFromQueue()
		case *pb.RenewRequest:
			e.delay(50 * ms)
			onClaims(e, request.Items)
		}
	}
}

func TestWaitersThatAreGrantedTogetherShareTheirClaims(t *testing.T) {
	behindProxy(true).simulate(t, grantTogether(func(e *exchange, items []*pb.RenewItem) {
		if len(items) == maxRenewItems {
			e.response.(*pb.RenewResponse).Outcomes[7] = &pb.RenewOutcome{}
		}
	}), func(f *fake) {
		const count = maxSingleClaims + maxRenewItems + 2
		f.startWaiters(count, nil)()
		equal(f, len(f.calls("Renew")), maxSingleClaims+3)
		equal(f, len(f.calls("Acquire")), count+1)
		for _, e := range f.calls("Renew") {
			if items := e.request.(*pb.RenewRequest).Items; len(items) == maxRenewItems {
				equal(f, f.last("Acquire").acquire().Resource, items[7].Resource) // Only that waiter starts again.
			}
		}
	})
}

func TestClaimsContinueAloneAfterTheirBatchIsRefused(t *testing.T) {
	behindProxy(true).simulate(t, grantTogether(func(e *exchange, items []*pb.RenewItem) {
		if len(items) > 1 {
			e.fail(codes.PermissionDenied, nil)
		}
	}), func(f *fake) {
		f.startWaiters(maxSingleClaims+5, nil)()
		equal(f, len(f.calls("Renew")), maxSingleClaims+1+5)
	})
}

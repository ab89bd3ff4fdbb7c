//go:build !go1.26

package fencepost

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// The oldest supported Go has no testing/synctest, so this test takes real time.
func TestLeaseSurvivesAFailoverAndNewCredentialsInRealTime(t *testing.T) {
	const ttl, limit = 30 * time.Second, time.Minute
	s, certificate := withTLS(t), textOf(t, selfSigned(t))
	var renewed, moved, streamed, isDown atomic.Bool
	s.config.Timeout = limit
	s.config.Listener = func(e Event) {
		renewed.CompareAndSwap(false, e.Kind == EventRenewed)
		moved.CompareAndSwap(false, e.Kind == EventNodeChanged)
	}
	s.run(t, func(e *exchange) {
		if e.method == "Renew" {
			e.response.(*pb.RenewResponse).Outcomes[0].GetRenewed().LeaseMs = toMillis(ttl)
		}
		if e.node == 1 && isDown.Load() {
			e.fail(codes.Unavailable, nil)
		} else if e.stream != 0 && e.accessToken() == "new" && e.presents(certificate) {
			streamed.Store(true)
		}
	}, func(f *fake) {
		defer f.Close()
		holdUntil := func(condition *atomic.Bool, what string) {
			for end := time.Now().Add(limit); !condition.Load(); time.Sleep(50 * ms) {
				if err := f.Hold(context.Background(), "other", noWork); err != nil || time.Now().After(end) {
					f.Fatalf("there was no %s: %v", what, err)
				}
			}
		}
		f.wantError(f.run(func(context.Context, *Lease) error {
			f.replace(s.config.AccessTokenFile, "new")
			f.replace(s.config.CertFile, certificate)
			holdUntil(&streamed, "stream with the new credentials")
			isDown.Store(true)
			holdUntil(&moved, "failover")
			holdUntil(&renewed, "renewal")
			return nil
		}, WithTTL(ttl)), nil)
	})
}

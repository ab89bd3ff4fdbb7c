package fencepost

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

// A laggingTransport reports the state Ready only after it has answered, as gRPC can under load.
type laggingTransport struct {
	transport
	readyAt time.Time
}

func (l laggingTransport) GetState() connectivity.State {
	if time.Now().Before(l.readyAt) {
		return connectivity.Connecting
	}
	return l.transport.GetState()
}

func (l laggingTransport) WaitForStateChange(ctx context.Context, state connectivity.State) bool {
	sleep(ctx, time.Until(l.readyAt))
	return l.transport.WaitForStateChange(ctx, state)
}

func TestFirstCallGoesToALeaderWhoseStateLags(t *testing.T) {
	simulate(t, on("Status", func(e *exchange) {
		if e.node == 1 {
			e.delay(ms)
		}
	}), func(f *fake) {
		connect := f.router.connect
		f.router.connect = func(endpoint, address string, onRead func()) (transport, error) {
			inner, err := connect(endpoint, address, onRead)
			return laggingTransport{inner, time.Now().Add(2 * ms)}, err
		}
		equal(f, f.inspectCode(), codes.OK)
		f.wantCalls("Inspect1")
	})
}

func TestGoAwayRetiresABusyStreamAfterItsWaiter(t *testing.T) {
	s := oneNode
	s.server = []grpc.ServerOption{grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 20 * time.Second})}
	s.simulate(t, onStreamed("waits", func(e *exchange) { e.delay(28 * time.Second) }), func(f *fake) {
		f.openStream()
		go func() { f.wantError(f.Hold(f.Context(), "waits", noWork, WithWait(time.Minute)), nil) }()
		f.holdEachSecond(27)
		equal(f, f.last("Acquire").stream, 2)
		f.holdEachSecond(3)
		equal(f, f.stream(1).ended(), 28*time.Second)
	})
}

func rateLimit(e *exchange) { e.err = status.Error(codes.ResourceExhausted, "ENHANCE_YOUR_CALM") }

func TestExhaustedProbeCancelsNoWaiter(t *testing.T) {
	for _, refuse := range []func(*exchange){rateLimit, func(e *exchange) { e.fail(codes.ResourceExhausted, nil) }} {
		simulate(t, func(e *exchange) {
			if e.method == "Acquire" {
				e.delay(5 * time.Second)
			} else if e.method == "Status" && e.at > 0 {
				refuse(e)
			}
		}, func(f *fake) {
			f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
			f.wantCalls("Acquire1 Renew1 Release1")
		})
	}
}

func TestRateLimitOfAProxyIsRetriedWithAnUnknownEffect(t *testing.T) {
	simulate(t, on("Acquire", rateLimit), func(f *fake) {
		equal(f, f.hadEffect(f.run(f.mustNotRun)), true)
		equal(f, f.elapsed(), 10*time.Second)
		equal(f, len(f.calls("Withdraw")), 1)
	})
}

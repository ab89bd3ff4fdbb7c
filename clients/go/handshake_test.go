package fencepost

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
)

func TestLeaseSurvivesANATThatForgetsAgainAndAgain(t *testing.T) {
	oneNode.simulate(t, nil, func(f *fake) {
		f.wantError(f.run(func(ctx context.Context, _ *Lease) error {
			for range 8 {
				time.Sleep(ms)
				f.forget()
				sleep(ctx, testTTL)
			}
			return nil
		}), nil)
	})
}

func TestSlowFirstHandshakeIsNotRepeated(t *testing.T) {
	s := oneNode
	s.latency = func() time.Duration { return 1200 * ms }
	s.simulate(t, nil, func(f *fake) {
		time.Sleep(time.Minute)
		f.inspectCode()
		equal(f, f.dials.Load(), 1)
	})
}

// silentAfterFirstCall counts the attempts to connect, none of which gets an answer.
func silentAfterFirstCall(t *testing.T, test func(f *fake, connects *atomic.Int64)) {
	var isOff atomic.Bool
	var connects atomic.Int64
	s := oneNode
	s.isOff = func(int) bool { return isOff.Load() && connects.Add(1) > 0 }
	s.simulate(t, nil, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		time.AfterFunc(ms, func() {
			isOff.Store(true)
			f.forget()
		})
		test(f, &connects)
	})
}

func TestNewWorkGivesASilentHandshakeFiveSeconds(t *testing.T) {
	silentAfterFirstCall(t, func(f *fake, connects *atomic.Int64) {
		time.Sleep(2 * ms)
		go f.inspectCode()
		time.Sleep(attemptTimeout + handshakeGrace)
		equal(f, connects.Load(), 1)
		time.Sleep(100 * ms)
		equal(f, connects.Load(), 2)
	})
}

func TestRenewalReplacesASilentHandshakeAfterASecond(t *testing.T) {
	silentAfterFirstCall(t, func(f *fake, connects *atomic.Int64) {
		go f.run(workFor(testTTL))
		time.Sleep(testTTL/3 + testTTL/6 + attemptTimeout + 100*ms)
		equal(f, connects.Load(), 2)
	})
}

package fencepost

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

var errNoSuchHost = errors.New("no such host")

// oneName has one endpoint. answer gets the time since the first lookup.
func oneName(answer func(ctx context.Context, at time.Duration) ([]string, error)) setup {
	var start time.Time
	return setup{config: Config{Endpoints: []string{"node:1"}}, lookup: func(ctx context.Context, _ string) ([]string, error) {
		if start.IsZero() {
			start = time.Now()
		}
		return answer(ctx, time.Since(start))
	}}
}

func allNodes(context.Context, time.Duration) ([]string, error) { return addressesOf(1, 2, 3), nil }

// freezeFirstHolder stops the node that grants the lock.
func freezeFirstHolder() func(*exchange) {
	var frozen atomic.Int64
	return func(e *exchange) {
		if frozen.Load() == int64(e.node) {
			e.hang()
		} else if e.method == "Acquire" {
			frozen.Store(int64(e.node))
		}
	}
}

func TestNameWithAMachineThatIsOff(t *testing.T) {
	s := oneName(allNodes)
	s.isOff = func(node int) bool { return node == 1 }
	// While the others elect a leader, no attempt is spent on node 1.
	s.simulate(t, on("Renew", func(e *exchange) {
		if e.number <= 4 {
			e.fail(codes.Unavailable, nil)
		}
	}), func(f *fake) {
		f.wantError(f.run(workFor(2*testTTL)), nil)
		between(f, f.calls("Renew")[4].at, time.Second, 1400*ms)
	})
}

func TestHolderLeavesAFrozenAddressWhateverDNSDoes(t *testing.T) {
	for name, later := range map[string]func(context.Context, time.Duration) ([]string, error){
		"works": allNodes,
		"fails": func(context.Context, time.Duration) ([]string, error) { return nil, errNoSuchHost },
		"hangs": func(ctx context.Context, _ time.Duration) ([]string, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			oneName(func(ctx context.Context, at time.Duration) ([]string, error) {
				if at > 0 {
					return later(ctx, at)
				}
				return allNodes(ctx, at)
			}).simulate(t, freezeFirstHolder(), func(f *fake) { f.wantError(f.run(workFor(time.Minute)), nil) })
		})
	}
}

func TestNewAddressIsFoundDuringALongAttempt(t *testing.T) {
	const change = 20 * time.Second
	for _, frozenAt := range []time.Duration{0, time.Second} {
		s := oneName(func(_ context.Context, at time.Duration) ([]string, error) {
			if at < change {
				return addressesOf(1), nil
			}
			return addressesOf(2), nil
		})
		s.config.Timeout = time.Minute
		s.simulate(t, func(e *exchange) {
			if e.node == 1 && e.at >= frozenAt {
				e.hang()
			}
		}, func(f *fake) {
			if frozenAt > 0 {
				equal(f, f.inspectCode(), codes.OK)
				time.Sleep(frozenAt)
			}
			equal(f, f.inspectCode(), codes.OK)
			between(f, f.elapsed(), change, change+2*time.Second)
			equal(f, len(f.router.nodes()), 1)
		})
	}
}

func TestWrongAnswerDoesNotEndTheUseOfANode(t *testing.T) {
	oneName(func(_ context.Context, at time.Duration) ([]string, error) {
		if at == 0 {
			return addressesOf(1), nil
		}
		return addressesOf(9), nil
	}).simulate(t, nil, func(f *fake) { f.wantError(f.run(workFor(time.Minute)), nil) })
}

func TestAnotherClusterAtAnOutdatedAddressIsNotFollowed(t *testing.T) {
	oneName(func(_ context.Context, at time.Duration) ([]string, error) {
		switch {
		case at == 0:
			return addressesOf(1), nil
		case at < 15*time.Second:
			return nil, errNoSuchHost
		}
		return addressesOf(2), nil
	}).simulate(t, func(e *exchange) {
		if e.node == 1 && e.at > 0 {
			e.header.ClusterId = "new"
			if state, ok := e.response.(*pb.StatusResponse); ok {
				state.Floor = testToken + 1
			}
		}
	}, func(f *fake) { f.wantError(f.run(workFor(17*time.Second), WithTTL(30*time.Second)), nil) })
}

func TestAnotherClusterIsNotFollowedWhileALookupRuns(t *testing.T) {
	var moved atomic.Bool
	setup{config: Config{Endpoints: []string{"stale:1", "slow:1"}}, lookup: func(ctx context.Context, host string) ([]string, error) {
		switch {
		case host == "stale":
			return addressesOf(1), nil
		case !moved.Swap(true):
			return addressesOf(9), nil
		}
		sleep(ctx, 800*ms)
		return addressesOf(2), nil
	}}.simulate(t, func(e *exchange) {
		if e.node == 1 && e.at > time.Second {
			e.header.ClusterId = "new"
			if state, ok := e.response.(*pb.StatusResponse); ok {
				state.Floor = testToken + 1
			}
		}
	}, func(f *fake) { f.wantError(f.run(workFor(17*time.Second), WithTTL(30*time.Second)), nil) })
}

func TestSlowLookupOutlastsAnAttempt(t *testing.T) {
	oneName(func(ctx context.Context, at time.Duration) ([]string, error) {
		sleep(ctx, 2500*ms)
		return allNodes(ctx, at)
	}).simulate(t, nil, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.elapsed(), 2500*ms)
	})
}

func TestErrorsNameDNS(t *testing.T) {
	for delay, want := range map[time.Duration]string{0: "failed: no such host", time.Hour: "has no answer yet"} {
		oneName(func(ctx context.Context, at time.Duration) ([]string, error) {
			if at >= 12*time.Second {
				return allNodes(ctx, at)
			}
			sleep(ctx, min(delay, 13*time.Second))
			return nil, errNoSuchHost
		}).simulate(t, nil, func(f *fake) {
			f.wantText(f.run(f.mustNotRun), "the DNS lookup for node:1 "+want)
			equal(f, f.inspectCode(), codes.OK)
		})
	}
}

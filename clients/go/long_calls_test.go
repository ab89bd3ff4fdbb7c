package fencepost

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// behindProxy is one node that allows as few calls on a connection as the strictest usual proxy.
func behindProxy(singleCalls bool) setup {
	return setup{
		config: Config{Endpoints: []string{"node:1"}, SingleCalls: singleCalls},
		server: []grpc.ServerOption{grpc.MaxConcurrentStreams(100)},
	}
}

// busyUntil grants the resources below "busy/" at a time, and all others at once.
func busyUntil(end time.Duration) func(*exchange) {
	return on("Acquire", func(e *exchange) {
		if strings.HasPrefix(e.acquire().Resource, "busy/") {
			e.delay(end - e.at)
		}
	})
}

// startWaiters returns after a second, with a function that waits until their holds have returned want.
func (f *fake) startWaiters(count int, want error) (wait func()) {
	var group sync.WaitGroup
	for i := range count {
		group.Go(func() {
			f.wantError(f.Hold(context.Background(), fmt.Sprint("busy/", i), noWork, WithWait(time.Minute)), want)
		})
	}
	time.Sleep(time.Second)
	return group.Wait
}

func (f *fake) wantConnections(want int64) {
	f.Helper()
	synctest.Wait()
	equal(f, f.dials.Load()-f.closes.Load(), want)
}

func TestWaitersDelayNoOtherCallBehindAProxy(t *testing.T) {
	for _, singleCalls := range []bool{true, false} {
		behindProxy(singleCalls).simulate(t, busyUntil(5*time.Second), func(f *fake) {
			f.openStream()
			count := maxMainLongCalls + 2*maxExtraLongCalls
			if !singleCalls {
				count += maxStreamed
			}
			wait := f.startWaiters(count, nil)
			f.wantConnections(3)
			f.wantError(f.run(workFor(testTTL)), nil)
			equal(f, f.elapsed(), time.Second+testTTL)
			wait()
			equal(f, len(f.calls("Acquire")), count+1)
		})
	}
}

func TestExtraConnectionIsReusedAndClosedWhenIdle(t *testing.T) {
	behindProxy(true).simulate(t, on("Acquire", func(e *exchange) { e.delay(2 * time.Second) }), func(f *fake) {
		f.startWaiters(maxMainLongCalls, nil)()
		f.wantConnections(1)
		for range 2 {
			f.startWaiters(maxMainLongCalls+1, nil)()
			time.Sleep(extraIdleTimeout - ms)
			f.wantConnections(2)
		}
		time.Sleep(ms)
		f.wantConnections(1)
		equal(f, f.dials.Load(), 2)
	})
}

func TestWaitersLeaveAnExtraConnectionThatIsSilent(t *testing.T) {
	behindProxy(true).simulate(t, busyUntil(5*time.Second), func(f *fake) {
		wait := f.startWaiters(maxMainLongCalls+5, nil)
		f.broken.Store(2)
		time.Sleep(1500 * ms)
		equal(f, len(f.calls("Acquire")), maxMainLongCalls+2*5)
		wait()
		equal(f, f.elapsed(), 5*time.Second)
		equal(f, f.dials.Load(), 3)
		f.wantConnections(2)
	})
}

func TestProbeOfAnExtraConnectionWaitsWhileTheNodeIsAlive(t *testing.T) {
	behindProxy(true).simulate(t, func(e *exchange) {
		if busyUntil(5 * time.Second)(e); e.method == "Status" && e.at > time.Second {
			e.delay(2 * time.Second)
		}
	}, func(f *fake) {
		wait := f.startWaiters(maxMainLongCalls+1, nil)
		for ; f.elapsed() < 5*time.Second; time.Sleep(100 * ms) {
			equal(f, f.inspectCode(), codes.OK)
		}
		wait()
		equal(f, len(f.calls("Acquire")), maxMainLongCalls+1)
	})
}

func TestGrantsOnAnExtraConnectionShowThatTheNodeIsAlive(t *testing.T) {
	behindProxy(true).simulate(t, func(e *exchange) {
		switch {
		case e.method == "Status" && e.at > time.Second:
			e.delay(2 * time.Second)
		case e.method == "Acquire" && e.number > maxMainLongCalls:
			e.delay(time.Duration(e.number-maxMainLongCalls) * 100 * ms)
		case e.method == "Acquire":
			e.delay(5 * time.Second)
		}
	}, func(f *fake) {
		const count = maxMainLongCalls + 50
		for i := range count {
			go f.Lock(f.Context(), fmt.Sprint(i), WithWait(time.Minute))
			synctest.Wait()
		}
		time.Sleep(6 * time.Second)
		equal(f, len(f.calls("Acquire")), count)
	})
}

func TestExtraConnectionsEndWithAReplacedMainConnection(t *testing.T) {
	behindProxy(true).simulate(t, busyUntil(5*time.Second), func(f *fake) {
		earlier := f.startWaiters(maxMainLongCalls+1, nil)
		f.router.current.Load().reconnect()
		later := f.startWaiters(maxMainLongCalls+1, nil)
		f.wantConnections(4)
		earlier()
		later()
		f.wantConnections(2)
		equal(f, len(f.calls("Acquire")), 2*(maxMainLongCalls+1))
	})
}

func TestCloseWithdrawsAllWaitersAndClosesTheirConnections(t *testing.T) {
	behindProxy(true).simulate(t, busyUntil(time.Hour), func(f *fake) {
		wait := f.startWaiters(300, ErrClosed)
		f.wantConnections(4)
		f.Close()
		wait()
		equal(f, len(f.calls("Withdraw")), 300)
		f.wantConnections(0)
	})
}

package main

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/jonboulle/clockwork"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

type lateClock struct {
	clockwork.Clock
	delay time.Duration
}

func (c lateClock) Now() time.Time                   { return c.Clock.Now().Add(-c.delay) }
func (c lateClock) Since(at time.Time) time.Duration { return c.Now().Sub(at) }
func (c lateClock) Until(at time.Time) time.Duration { return at.Sub(c.Now()) }

func TestTwoSchedulersWithDifferentClocksRunTheJobOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		start := time.Now() // A bubble starts at a full minute.
		var mu sync.Mutex
		var runs []string
		job := func(context.Context, *fencepost.Lease) error {
			mu.Lock()
			defer mu.Unlock()
			runs = append(runs, time.Since(start).String())
			return nil
		}
		startScheduler := func(delay time.Duration) gocron.Scheduler {
			scheduler, err := gocron.NewScheduler(gocron.WithClock(lateClock{clockwork.NewRealClock(), delay}))
			if err != nil {
				t.Fatal(err)
			}
			if err := schedule(scheduler, cluster.Client(), job); err != nil {
				t.Fatal(err)
			}
			scheduler.Start()
			return scheduler
		}

		time.Sleep(40 * time.Second)
		punctual, late := startScheduler(0), startScheduler(20*time.Second)
		time.Sleep(3 * time.Minute)
		punctual.Shutdown()
		time.Sleep(2 * time.Minute)
		late.Shutdown()

		mu.Lock()
		defer mu.Unlock()
		if want := []string{"1m0s", "2m0s", "3m0s", "4m20s", "5m20s"}; !slices.Equal(runs, want) {
			t.Errorf("the job ran at %v, want %v", runs, want)
		}
	})
}

// These tests use the cluster in memory and a fake clock. tests/integrations/recipes/test_leader.py runs the program.
package main

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
)

const (
	testTTL   = 6 * time.Second
	testLimit = time.Minute
)

// A fixture has a candidate whose work is idle, and a store with one mark.
type fixture struct {
	*testing.T
	cluster  *fenceposttest.MemoryCluster
	shutDown context.CancelFunc
	result   chan error // of Lead
	finish   chan error // makes the work return

	mu           sync.Mutex
	mark         int64
	attempts     int
	beforeMark   func() error
	stoppingTime time.Duration
	runs         []*Leadership
	isWorking    bool
}

// scenario calls test once the candidate has been elected.
func scenario(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		f := &fixture{T: t, cluster: fenceposttest.NewIsolatedCluster(), shutDown: cancel, result: make(chan error, 1), finish: make(chan error)}
		defer time.Sleep(time.Hour) // for the timers of the clients
		defer f.cluster.Close()
		defer cancel()
		client, err := f.cluster.NewClient(fencepost.Config{Holder: "candidate"})
		if err != nil {
			t.Fatal(err)
		}
		candidate := Candidate{Client: client, Resource: "leader", TTL: testTTL, Limit: testLimit, RaiseMark: f.raiseMark}
		go func() { f.result <- candidate.Lead(ctx, f.work) }()
		f.expectAfter(0, state{runs: 1, isWorking: true, isLive: true})
		test(f)
	})
}

func (f *fixture) locked(action func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	action()
}

func (f *fixture) raiseMark(_ context.Context, fence guard.Fence) (err error) {
	var before func() error
	f.locked(func() { before, f.beforeMark, f.attempts = f.beforeMark, nil, f.attempts+1 })
	if before != nil {
		err = before()
	}
	f.locked(func() {
		if token := fence.Sequencers()[0].Token; token < f.mark {
			err = &guard.StaleError{Presented: token, Required: f.mark}
		} else if err == nil {
			f.mark = token
		}
	})
	return err
}

func (f *fixture) work(ctx context.Context, l *Leadership) error {
	f.locked(func() { f.runs, f.isWorking = append(f.runs, l), true })
	defer f.locked(func() { f.isWorking = false })
	select {
	case err := <-f.finish:
		return err
	case <-ctx.Done():
		var delay time.Duration
		f.locked(func() { delay = f.stoppingTime })
		time.Sleep(delay)
		return errors.New("the driver has cancelled a statement")
	}
}

type state struct {
	runs              int
	isWorking, isLive bool
}

func (f *fixture) expectAfter(delay time.Duration, want state) {
	f.Helper()
	time.Sleep(delay)
	synctest.Wait()
	var got state
	f.locked(func() { got = state{len(f.runs), f.isWorking, len(f.runs) > 0 && f.runs[len(f.runs)-1].IsLive()} })
	if got != want {
		f.Fatalf("got %+v, want %+v", got, want)
	}
}

func (f *fixture) expectFirstTokenAsMark() {
	f.Helper()
	f.locked(func() {
		if token := f.runs[len(f.runs)-1].Sequencers()[0].Token; token != f.mark {
			f.Fatalf("the work has the token %d, and the mark is %d", token, f.mark)
		}
	})
}

func (f *fixture) expectResult(want error) {
	f.Helper()
	select {
	case err := <-f.result:
		if !errors.Is(err, want) {
			f.Fatalf("Lead returned %v, want %v", err, want)
		}
	case <-time.After(3 * testTTL):
		f.Fatal("Lead has not returned")
	}
}

func (f *fixture) isLocked() bool {
	err := f.cluster.Client().Hold(f.Context(), "leader", func(context.Context, *fencepost.Lease) error { return nil })
	return err != nil
}

// loseLease begins an outage, and returns after the loss of the first run's lease.
func (f *fixture) loseLease() {
	f.Helper()
	f.cluster.SetAvailable(false)
	f.expectAfter(testTTL, state{runs: 1, isWorking: true})
}

func (f *fixture) outlastOutage() {
	f.Helper()
	f.loseLease()
	f.cluster.SetAvailable(true)
	f.expectAfter(2*testTTL, state{runs: 1, isWorking: true, isLive: true})
}

func TestNewLeaderFencesWithoutWork(t *testing.T) {
	scenario(t, (*fixture).expectFirstTokenAsMark)
}

func TestWorkStopsAtTheLimitAndStartsAgainAfterTheOutage(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.loseLease()
		f.expectAfter(testLimit-time.Second, state{runs: 1, isWorking: true})
		f.expectAfter(time.Second, state{runs: 1})
		f.cluster.SetAvailable(true)
		f.expectAfter(2*testTTL, state{runs: 2, isWorking: true, isLive: true})
		f.expectFirstTokenAsMark()
	})
}

func TestNewTermEndsTheCountdownAndTheNextLossStartsAnother(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.outlastOutage()
		f.expectAfter(2*testLimit, state{runs: 1, isWorking: true, isLive: true})
		f.expectFirstTokenAsMark()
		f.loseLease()
		f.expectAfter(testLimit, state{runs: 1})
	})
}

func TestRevocationOfALaterTermStopsTheWork(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.outlastOutage()
		f.cluster.Revoke("leader")
		f.expectAfter(0, state{runs: 1})
		f.expectAfter(pause, state{runs: 2, isWorking: true, isLive: true})
	})
}

func TestTakeOverOfALaterTermStopsTheWork(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.outlastOutage()
		other := f.cluster.Client()
		ticket, err := other.TicketOf(f.Context(), "leader", "candidate")
		if err == nil {
			_, err = other.ResumeLock(f.Context(), ticket)
		}
		if err != nil {
			f.Fatal(err)
		}
		f.expectAfter(testTTL/3, state{runs: 1})
	})
}

func TestIdleWorkRestartsIfAnotherLeaderCameBetweenItsTerms(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.loseLease()
		token := f.cluster.Occupy("leader")
		f.locked(func() { f.mark = token })
		f.cluster.Revoke("leader")
		f.cluster.SetAvailable(true)
		f.expectAfter(2*testTTL, state{runs: 2, isWorking: true, isLive: true})
		f.expectFirstTokenAsMark()
	})
}

func TestWorkDoesNotStartIfTheMarkWasRaisedAfterTheLease(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.locked(func() {
			f.beforeMark = func() error {
				f.cluster.SetAvailable(false)
				time.Sleep(testTTL)
				return nil
			}
		})
		f.cluster.Revoke("leader")
		f.expectAfter(2*testTTL, state{runs: 1})
	})
}

func TestRefusedWorkReleasesTheLockAndStartsAgain(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.finish <- &guard.StaleError{}
		if f.expectAfter(0, state{runs: 1}); f.isLocked() {
			f.Fatal("the lock is still held")
		}
		f.expectAfter(pause, state{runs: 2, isWorking: true, isLive: true})
	})
}

func TestMarkAboveAllTokensCausesNoBusyLoop(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.locked(func() { f.mark = 1 << 62 })
		f.cluster.Revoke("leader")
		f.expectAfter(time.Minute, state{runs: 1})
		f.locked(func() {
			if f.attempts > 61 {
				f.Fatalf("%d attempts in a minute", f.attempts)
			}
		})
	})
}

func TestResultOfTheWorkEndsLeadAndReleasesTheLock(t *testing.T) {
	for _, result := range []error{nil, errors.New("the work has failed")} {
		scenario(t, func(f *fixture) {
			f.outlastOutage()
			f.finish <- result
			if f.expectResult(result); f.isLocked() {
				f.Fatal("the lock is still held")
			}
		})
	}
}

func TestErrorOfTheDatabaseInALaterTermEndsLead(t *testing.T) {
	scenario(t, func(f *fixture) {
		down := errors.New("the database is down")
		f.locked(func() { f.beforeMark = func() error { return down } })
		f.loseLease()
		f.cluster.SetAvailable(true)
		if f.expectResult(down); f.isLocked() {
			f.Fatal("the lock is still held")
		}
	})
}

func TestShutdownKeepsTheLockUntilTheWorkHasReturned(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.locked(func() { f.stoppingTime = 2 * testTTL })
		f.shutDown()
		f.expectAfter(testTTL, state{runs: 1, isWorking: true, isLive: true})
		if f.expectResult(context.Canceled); f.isLocked() {
			f.Fatal("the lock is still held")
		}
	})
}

func TestShutdownInAnOutageEndsLead(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.loseLease()
		f.shutDown()
		f.expectResult(context.Canceled)
	})
}

func TestPermanentErrorOfTheCampaignEndsLead(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.loseLease()
		f.cluster.Close()
		f.expectResult(fencepost.ErrClosed)
	})
}

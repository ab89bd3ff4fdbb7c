// These tests use the cluster in memory and a fake clock. tests/integrations/recipes/test_partitions.py runs the program.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
)

const (
	testPartitions = 16
	testTTL        = 30 * time.Second
	testPoll       = 100 * time.Millisecond
	// settling covers a rejoin, a list and a poll.
	settling = 3 * pause
)

// The shares of the workers a and b of the pool "pool". The tests in Python expect the same.
var (
	shareOfA = []int{0, 3, 4, 6, 10, 14, 15}
	shareOfB = []int{1, 2, 5, 7, 8, 9, 11, 12, 13}
)

// A fixture has workers, and a store in which each partition has at most one batch of work.
type fixture struct {
	*testing.T
	cluster *fenceposttest.MemoryCluster
	stop    map[string]context.CancelFunc
	results map[string]chan error // of Work

	mu       sync.Mutex
	due      map[int]bool
	done     map[int]turn
	polls    int
	dueError error
	inBatch  func(ctx context.Context, partition int) error
}

// A turn says who has run a batch.
type turn struct {
	worker string
	token  int64
}

// scenario calls test once the worker a has all partitions.
func scenario(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{T: t, cluster: fenceposttest.NewIsolatedCluster(), stop: map[string]context.CancelFunc{}, results: map[string]chan error{}}
		defer time.Sleep(time.Hour) // for the timers of the clients
		defer f.cluster.Close()
		f.start("a")
		time.Sleep(settling)
		test(f)
	})
}

func (f *fixture) locked(action func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	action()
}

func (f *fixture) start(name string) {
	client, err := f.cluster.NewClient(fencepost.Config{Timeout: time.Second})
	if err != nil {
		f.Fatal(err)
	}
	pool := Pool{Client: client, Name: "pool", Partitions: testPartitions, TTL: testTTL, Poll: testPoll, Due: f.findDue}
	pool.Batch = func(ctx context.Context, partition int, fence guard.Fence) error {
		return f.batch(ctx, partition, turn{name, fence.Sequencers()[0].Token})
	}
	ctx, stop := context.WithCancel(f.Context())
	result := make(chan error, 1)
	f.stop[name], f.results[name] = stop, result
	go func() { result <- pool.Work(ctx, name) }()
}

func (f *fixture) findDue(_ context.Context, partitions []int) ([]int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.polls++; f.dueError != nil {
		return nil, f.dueError
	}
	return slices.DeleteFunc(slices.Clone(partitions), func(partition int) bool { return !f.due[partition] }), nil
}

func (f *fixture) batch(ctx context.Context, partition int, by turn) error {
	var inBatch func(context.Context, int) error
	if f.locked(func() { inBatch = f.inBatch }); inBatch != nil {
		if err := inBatch(ctx, partition); err != nil {
			return err
		}
	}
	f.locked(func() { f.due[partition], f.done[partition] = false, by })
	return nil
}

func (f *fixture) setBatch(inBatch func(context.Context, int) error) {
	f.locked(func() { f.inBatch = inBatch })
}

// relay gives work to the partitions, or to all if there are none, and returns who has done it after a while.
func (f *fixture) relay(partitions ...int) (done [testPartitions]turn) {
	f.locked(func() {
		f.due, f.done = map[int]bool{}, map[int]turn{}
		for partition := range testPartitions {
			f.due[partition] = partitions == nil || slices.Contains(partitions, partition)
		}
	})
	time.Sleep(settling)
	f.locked(func() {
		for partition, by := range f.done {
			done[partition] = by
		}
	})
	return done
}

// expectShares checks who runs the batches once the pool has settled. The worker a has all that b does not have.
func (f *fixture) expectShares(ofB []int) [testPartitions]turn {
	f.Helper()
	time.Sleep(settling)
	done := f.relay()
	for partition, by := range done {
		want := "a"
		if slices.Contains(ofB, partition) {
			want = "b"
		}
		if by.worker != want {
			f.Fatalf("the partition %d went to %q, want %q", partition, by.worker, want)
		}
	}
	return done
}

func (f *fixture) expectMoves(before, after [testPartitions]turn, want []int) {
	f.Helper()
	var moved []int
	for partition := range testPartitions {
		if before[partition] != after[partition] {
			moved = append(moved, partition)
		}
	}
	if !slices.Equal(moved, want) {
		f.Fatalf("the partitions %v have moved, want %v", moved, want)
	}
}

// locks returns the token of each held resource under a prefix.
func (f *fixture) locks(prefix string) map[string]int64 {
	locks := map[string]int64{}
	for grant, err := range f.cluster.Client().List(f.Context(), prefix) {
		if err != nil {
			f.Fatal(err)
		}
		locks[grant.Resource] = grant.Token
	}
	return locks
}

func (f *fixture) expectResult(name string, want error) {
	f.Helper()
	select {
	case err := <-f.results[name]:
		if !errors.Is(err, want) {
			f.Fatalf("Work returned %v, want %v", err, want)
		}
	case <-time.After(settling):
		f.Fatal("Work has not returned")
	}
}

// beginLongBatch returns during a batch of the partition, which lasts until the channel is closed.
func (f *fixture) beginLongBatch(partition int) chan struct{} {
	finish := make(chan struct{})
	f.setBatch(func(ctx context.Context, _ int) error {
		select {
		case <-finish:
		case <-ctx.Done():
			f.Error("the batch was cancelled")
		}
		return nil
	})
	f.relay(partition)
	f.setBatch(nil)
	return finish
}

func resourceOf(partition int) string { return fmt.Sprint("pool/partitions/", partition) }

func TestOnlyTheShareOfAWorkerMovesWhenItJoinsAndStops(t *testing.T) {
	scenario(t, func(f *fixture) {
		alone := f.expectShares(nil)
		f.start("b")
		f.expectMoves(alone, f.expectShares(shareOfB), shareOfB)
		f.stop["b"]()
		f.expectResult("b", context.Canceled)
		f.expectMoves(alone, f.expectShares(nil), shareOfB)
	})
}

func TestPartitionIsGivenUpOnlyAfterItsBatch(t *testing.T) {
	scenario(t, func(f *fixture) {
		busy, before := shareOfB[0], f.expectShares(nil)
		finish := f.beginLongBatch(busy)
		f.start("b")
		done := f.relay(shareOfB...)
		if done[busy] != (turn{}) || done[shareOfB[1]].worker != "b" || f.locks("")[resourceOf(busy)] != before[busy].token {
			f.Errorf("during the batch of the partition %d, the turns were %v", busy, done)
		}
		close(finish)
		f.expectShares(shareOfB)
	})
}

func TestShutdownLeavesThePoolAtOnceAndFinishesTheBatch(t *testing.T) {
	scenario(t, func(f *fixture) {
		finish := f.beginLongBatch(3)
		f.stop["a"]()
		synctest.Wait()
		if locks := f.locks(""); len(locks) != 1 || locks[resourceOf(3)] == 0 || len(f.results["a"]) > 0 {
			f.Errorf("during the batch, the locks are %v, or Work has returned", locks)
		}
		close(finish)
		if f.expectResult("a", context.Canceled); len(f.locks("")) > 0 {
			f.Fatal("a lock is still held")
		}
	})
}

func TestPartitionOfADeadWorkerDelaysNoOtherAndIsTakenAgain(t *testing.T) {
	scenario(t, func(f *fixture) {
		before := f.expectShares(nil)
		f.cluster.Occupy(resourceOf(3))
		synctest.Wait()
		during := f.relay()
		if f.expectMoves(before, during, []int{3}); during[3] != (turn{}) {
			f.Fatal("a batch has run without its lock")
		}
		f.cluster.Revoke(resourceOf(3))
		f.expectMoves(before, f.expectShares(nil), []int{3})
	})
}

func TestWorkerWithoutMembershipGivesUpItsShareAndRejoins(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.start("b")
		before := f.expectShares(shareOfB)
		f.cluster.Occupy("pool/members/b")
		time.Sleep(settling)
		if locks := f.locks("pool/partitions/"); len(locks) != len(shareOfA) {
			f.Fatalf("the locks are %v", locks)
		}
		f.cluster.Revoke("pool/members/b")
		f.expectMoves(before, f.expectShares(shareOfB), shareOfB)
	})
}

func TestFailedListKeepsTheShare(t *testing.T) {
	scenario(t, func(f *fixture) {
		before := f.expectShares(nil)
		f.cluster.SetAvailable(false)
		f.expectMoves(before, f.expectShares(nil), nil)
		f.cluster.SetAvailable(true)
		f.expectMoves(before, f.expectShares(nil), nil)
	})
}

func TestPoolRecoversFromAnOutageThatEndsAllLeases(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.start("b")
		f.expectShares(shareOfB)
		f.cluster.SetAvailable(false)
		time.Sleep(2 * testTTL)
		if done := f.relay(); done != [testPartitions]turn{} {
			f.Fatalf("batches have run without locks: %v", done)
		}
		f.cluster.SetAvailable(true)
		f.expectShares(shareOfB)
	})
}

func TestErrorsOfTheDatabaseMoveNothingAndCauseNoBusyLoop(t *testing.T) {
	down := errors.New("the database is down")
	for _, dueError := range []error{nil, down} {
		scenario(t, func(f *fixture) {
			before := f.expectShares(nil)
			f.setBatch(func(context.Context, int) error { return down })
			f.locked(func() { f.dueError, f.polls = dueError, 0 })
			f.relay(3)
			f.locked(func() {
				if f.polls > int(settling/testPoll)+1 {
					f.Errorf("%d polls in %v", f.polls, settling)
				}
				f.dueError, f.inBatch = nil, nil
			})
			f.expectMoves(before, f.expectShares(nil), nil)
		})
	}
}

func TestRefusedPartitionGetsANewToken(t *testing.T) {
	scenario(t, func(f *fixture) {
		before := f.expectShares(nil)
		f.setBatch(func(context.Context, int) error {
			f.setBatch(nil)
			return fmt.Errorf("relay: %w", &guard.StaleError{})
		})
		f.relay(3)
		f.expectMoves(before, f.expectShares(nil), []int{3})
	})
}

func TestPermanentErrorEndsWork(t *testing.T) {
	scenario(t, func(f *fixture) {
		f.cluster.Close()
		f.expectResult("a", fencepost.ErrClosed)
	})
}

func TestUnfitWorkerLeavesItsShareToTheOthersBeforeItEnds(t *testing.T) {
	hang := func() error { time.Sleep(10 * time.Minute); return nil }
	for _, c := range []struct {
		inBatch func() error
		after   time.Duration
	}{
		{func() error { return fmt.Errorf("relay: %w", &guard.ForeignTokenError{}) }, 0},
		{hang, time.Minute},
	} {
		scenario(t, func(f *fixture) {
			f.start("b")
			f.expectShares(shareOfB)
			f.setBatch(func(context.Context, int) error {
				f.setBatch(nil)
				return c.inBatch()
			})
			f.relay(shareOfB[0])
			time.Sleep(c.after)
			if f.expectShares(nil); len(f.results["b"]) > 0 {
				f.Fatal("a restart could take the share back at once")
			}
			f.expectResult("b", ErrUnfit)
		})
	}
}

func TestSearchThatHangsEndsTheWorker(t *testing.T) {
	scenario(t, func(f *fixture) {
		hang := func(ctx context.Context, _ []int) ([]int, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		pool := Pool{Client: f.cluster.Client(), Name: "pool", Partitions: testPartitions, TTL: testTTL, Poll: testPoll, Due: hang}
		if err := pool.Work(f.Context(), "b"); !errors.Is(err, ErrUnfit) {
			f.Fatal(err)
		}
		f.expectShares(nil)
	})
}

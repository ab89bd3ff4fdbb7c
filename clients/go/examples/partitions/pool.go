package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
)

// pause separates two lists of the members, and two holds of one lock.
const pause = time.Second

// A Pool divides partitions among its workers. All of them must use the same Name and Partitions.
type Pool struct {
	Client     *fencepost.Client
	Name       string
	Partitions int
	TTL        time.Duration
	// Poll is how long an idle worker waits before it calls Due again.
	Poll time.Duration
	// Due returns those of the given partitions that have work.
	Due func(ctx context.Context, partitions []int) ([]int, error)
	// Batch does some work of a partition, and must fence its reads and writes. Its context never ends.
	Batch func(ctx context.Context, partition int, fence guard.Fence) error
}

type worker struct {
	Pool
	member  string // the resource of the membership
	stop    context.CancelCauseFunc
	holds   sync.WaitGroup
	share   atomic.Pointer[[]int]
	turns   []chan struct{} // The holder of a partition receives from its channel between two batches.
	results chan error
}

// Work joins the pool under a unique name, and runs one batch at a time. It logs the errors of Due and
// Batch, and calls them again.
//
// When ctx ends, or after a permanent error of the cluster, the worker leaves the pool at once and finishes
// its batch. Work then returns the cause. Close the client afterwards, which waits for the last releases.
func (p Pool) Work(ctx context.Context, name string) error {
	ctx, stop := context.WithCancelCause(ctx)
	w := &worker{Pool: p, member: p.Name + "/members/" + name, stop: stop, results: make(chan error)}
	for range p.Partitions {
		w.turns = append(w.turns, make(chan struct{}))
	}
	w.keep(ctx, w.member, w.followMembers)
	for ctx.Err() == nil {
		if !w.runBatches(ctx) {
			sleep(ctx, p.Poll)
		}
	}
	w.holds.Wait()
	return context.Cause(ctx)
}

// keep waits for a lock in the background, and runs work under it. It repeats this until ctx ends.
func (w *worker) keep(ctx context.Context, resource string, work func(context.Context, *fencepost.Lease) error) {
	w.holds.Go(func() {
		for ; ctx.Err() == nil; sleep(ctx, pause) {
			err := w.Client.Hold(ctx, resource, work, fencepost.WithTTL(w.TTL), fencepost.WithWait(time.Hour))
			if err != nil && ctx.Err() == nil && !fencepost.IsTemporary(err) {
				w.stop(err)
			}
		}
	})
}

// followMembers adjusts the worker's share to the members. All its partitions end with the membership.
func (w *worker) followMembers(ctx context.Context, _ *fencepost.Lease) error {
	var known []string
	var size int // of the last list
	giveUp := map[int]context.CancelFunc{}
	for ; ctx.Err() == nil; sleep(ctx, pause) {
		members, err := w.listMembers(ctx)
		switch {
		case fencepost.IsTemporary(err):
			slog.Warn("cannot list the members, so the share stays", "error", err)
		case err != nil:
			return err
		case len(members) > size:
			// Workers often start together. Each would ask for far too many partitions before it has seen the others.
			size = len(members)
		default:
			if size = len(members); !slices.Equal(members, known) {
				known = members
				w.rebalance(ctx, members, giveUp)
			}
		}
	}
	if loss := context.Cause(ctx); errors.Is(loss, fencepost.ErrLost) {
		slog.Warn("the membership has ended", "error", loss)
	}
	return nil
}

func (w *worker) listMembers(ctx context.Context) (members []string, _ error) {
	for grant, err := range w.Client.List(ctx, w.Name+"/members/") {
		if err != nil {
			return nil, err
		}
		members = append(members, grant.Resource)
	}
	return members, nil
}

// rebalance starts and ends the holds of partitions. giveUp has an entry for each partition of the share.
func (w *worker) rebalance(ctx context.Context, members []string, giveUp map[int]context.CancelFunc) {
	isMember := slices.Contains(members, w.member)
	for partition := range w.Partitions {
		switch isMine := isMember && wins(w.member, members, partition); {
		case isMine && giveUp[partition] == nil:
			ctx, cancel := context.WithCancel(ctx)
			giveUp[partition] = cancel
			resource := w.Name + "/partitions/" + strconv.Itoa(partition)
			w.keep(ctx, resource, func(ctx context.Context, lease *fencepost.Lease) error { return w.serve(ctx, partition, lease) })
		case !isMine && giveUp[partition] != nil:
			giveUp[partition]()
			delete(giveUp, partition)
		}
	}
	share := slices.Collect(maps.Keys(giveUp))
	w.share.Store(&share)
}

// wins implements rendezvous hashing: a partition belongs to the member with the highest score. So only the
// partitions of a member that joins or leaves move. The recipe in Python has the same scores.
func wins(member string, members []string, partition int) bool {
	score := func(member string) []byte {
		sum := sha256.Sum256([]byte(member + " " + strconv.Itoa(partition)))
		return sum[:]
	}
	own := score(member)
	return !slices.ContainsFunc(members, func(other string) bool { return bytes.Compare(score(other), own) > 0 })
}

// serve runs the batches of a partition while its lock is held, so the release comes between two batches.
func (w *worker) serve(ctx context.Context, partition int, lease *fencepost.Lease) error {
	slog.Debug("serving", "partition", partition)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.turns[partition]:
			err := w.Batch(context.WithoutCancel(ctx), partition, lease)
			w.results <- err
			if stale := new(guard.StaleError); errors.As(err, &stale) {
				return nil // A newer holder has worked, so only a new token helps.
			}
		}
	}
}

// runBatches gives each partition that has work one turn, and reports whether a batch has succeeded.
func (w *worker) runBatches(ctx context.Context) (hasWorked bool) {
	share := w.share.Load()
	if share == nil {
		return false
	}
	due, err := w.Due(ctx, *share)
	if err != nil && ctx.Err() == nil {
		slog.Warn("cannot look for work", "error", err)
	}
	for _, partition := range due {
		select {
		case w.turns[partition] <- struct{}{}:
			if err := <-w.results; err != nil {
				slog.Warn("a batch has failed", "partition", partition, "error", err)
			} else {
				hasWorked = true
			}
		default: // The worker does not hold this partition yet.
		}
	}
	return hasWorked
}

func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
}

package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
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

const (
	// pause separates two lists of the members, and two holds of one lock.
	pause = time.Second
	// absence is how long an unfit worker stays out of the pool before it ends. A supervisor may restart it at
	// once, and the others would then never get to serve its share.
	absence = 10 * pause
)

// ErrUnfit means that the worker cannot serve its share, and has left it to the others.
var ErrUnfit = errors.New("the worker is unfit")

// A Pool divides partitions among its workers. All of them must use the same Name and Partitions.
type Pool struct {
	Client     *fencepost.Client
	Name       string
	Partitions int
	TTL        time.Duration
	// Poll is how long an idle worker waits before it calls Due again.
	Poll time.Duration
	// TimeLimit is how long a call of Due or Batch may take; 0 means a minute.
	TimeLimit time.Duration
	// Due returns those of the given partitions that have work.
	Due func(ctx context.Context, partitions []int) ([]int, error)
	// Batch does some work of a partition, and must fence its reads and writes. Only TimeLimit ends its context.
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

// Work joins the pool, and runs one batch at a time. It logs the errors of Due and Batch, and calls them again.
//
// The name must be unique, and stay the same after a restart. A crashed process remains a member for the TTL, so
// a worker that keeps crashing would take a share under each new name.
//
// When ctx ends, or after a permanent error of the cluster, the worker leaves the pool at once and finishes
// its batch. Work then returns the cause. Close the client afterwards, which waits for the last releases.
//
// After a foreign token, or a call beyond TimeLimit, the worker leaves the pool, and returns ErrUnfit 10 s later.
// Exit then, because that call may still run.
func (p Pool) Work(ctx context.Context, name string) error {
	err := p.workAsMember(ctx, name)
	if errors.Is(err, ErrUnfit) {
		slog.Error("left the pool", "error", err)
		sleep(ctx, absence)
	}
	return err
}

func (p Pool) workAsMember(ctx context.Context, name string) error {
	ctx, stop := context.WithCancelCause(ctx)
	w := &worker{Pool: p, member: p.Name + "/members/" + name, stop: stop, results: make(chan error)}
	for range p.Partitions {
		w.turns = append(w.turns, make(chan struct{}))
	}
	if state, err := p.Client.Inspect(ctx, w.member); err == nil && state.Token != 0 {
		slog.Warn("waiting for another process with this name; unless it has crashed, give each worker its own name",
			"name", name, "holder", state.Holder)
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
			err := w.limit(context.WithoutCancel(ctx), fmt.Sprint("a batch of the partition ", partition), func(ctx context.Context) error {
				return w.Batch(ctx, partition, lease)
			})
			if _, isForeign := errors.AsType[*guard.ForeignTokenError](err); isForeign {
				w.stop(fmt.Errorf("%w: %w", ErrUnfit, err))
			}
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
	var due []int
	err := w.limit(ctx, "the search for work", func(ctx context.Context) (err error) {
		due, err = w.Due(ctx, *share)
		return err
	})
	if err != nil {
		if ctx.Err() == nil {
			slog.Warn("cannot look for work", "error", err)
		}
		return false
	}
	for _, partition := range due {
		if ctx.Err() != nil {
			break
		}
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

// limit stops the worker if a call exceeds the time limit. It does not wait for that call, which may ignore its context.
func (w *worker) limit(ctx context.Context, what string, call func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result, limit := make(chan error, 1), cmp.Or(w.TimeLimit, time.Minute)
	go func() { result <- call(ctx) }()
	select {
	case err := <-result:
		return err
	case <-time.After(limit):
		err := fmt.Errorf("%w: %s has exceeded the time limit of %v", ErrUnfit, what, limit)
		w.stop(err)
		return err
	}
}

func sleep(ctx context.Context, duration time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
}

package fencepost

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc/status"
)

// acquireAll adds the leases of the sorted resources. It waits only while it holds a prefix of them,
// so two holds cannot deadlock.
func (h *hold) acquireAll(ctx context.Context, resources []string) error {
	waitEnd := time.Now().Add(h.wait)
	for len(h.leases) < len(resources) {
		h.awaited = resources[len(h.leases)]
		if err := h.acquire(ctx, h.awaited, max(time.Until(waitEnd), 0)); err != nil {
			return err
		}
		h.reportOutcome(nil)
		// Without a wait, two overlapping holds could each take a part, and both fail.
		if len(h.leases) == 1 && len(resources) > 2 && time.Until(waitEnd) > 0 {
			if err := h.acquireFree(ctx, resources[1:], waitEnd.Add(h.callTimeout())); err != nil {
				return err
			}
		}
	}
	return nil
}

// A groupTry is a request without a wait for one resource of a group. Until the hold keeps its lease,
// that has no events, and its loss does not matter.
type groupTry struct {
	hold  *hold // collects the cleanup of the request
	lease *Lease
	err   error
}

// acquireFree tries all resources at once. It keeps those before the first that it did not get, and
// gives the later ones back.
func (h *hold) acquireFree(ctx context.Context, resources []string, deadline time.Time) error {
	tries, failed := h.tryAll(ctx, resources, deadline)
	missing := ""
	for _, try := range tries {
		for _, job := range try.hold.abandoned {
			h.abandon(job, try.hold.grace)
		}
		switch {
		case try.err == nil && missing == "":
			h.keep(try.lease)
		case try.err == nil:
			try.lease.finish()
			h.abandon(try.lease.release(), cleanupGrace)
		case missing == "":
			missing = try.lease.resource
		}
	}
	if failed != nil {
		h.awaited = failed.lease.resource
		return failed.err
	}
	if h.awaited = missing; missing == "" {
		return nil
	}
	return h.awaitCleanup(ctx, deadline)
}

// tryAll returns when all tries have ended. The first whose error ends the hold cancels the others.
func (h *hold) tryAll(ctx context.Context, resources []string, deadline time.Time) (tries []*groupTry, failed *groupTry) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var group sync.WaitGroup
	var first sync.Once
	for _, resource := range resources {
		try := &groupTry{hold: h.forConcurrentRequest(), lease: h.newLease(resource, h.ttl, func(error) {})}
		tries = append(tries, try)
		group.Go(func() {
			try.err = try.hold.obtainBy(ctx, try.lease, 0, new(deadline))
			// A quota may have room again when the turn of this resource comes.
			if try.err != nil && !errors.Is(try.err, ErrNotAcquired) && !isLimitRefusal(try.err) {
				first.Do(func() { failed = try })
				cancel()
			}
		})
	}
	group.Wait()
	return tries, failed
}

// keep makes the lease of a try part of the hold, and reports it.
func (h *hold) keep(lease *Lease) {
	h.adopt(lease)
	h.awaited = lease.resource
	h.reportOutcome(nil)
}

// awaitCleanup waits until all that the hold has given back is released. It fails if a resource
// may still be locked, because a wait could then deadlock.
func (h *hold) awaitCleanup(ctx context.Context, deadline time.Time) error {
	for _, job := range h.abandoned {
		isDone := await(ctx, job.done, time.Until(deadline))
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case !isDone:
			return &CallError{"Release", status.Convert(errNoAnswer), true}
		case job.givenUp:
			return &CallError{"Release", status.Convert(cmp.Or(job.failure, errNoAnswer)), true}
		}
	}
	return nil
}

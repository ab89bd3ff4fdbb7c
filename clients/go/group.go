package fencepost

import (
	"cmp"
	"context"
	"slices"
	"time"

	"fencepost.invalid/fencepost/guard"
)

const maxGroupSize = 64

// A Group has the leases of [Client.HoldAll]. It is safe for concurrent use.
type Group struct{ leases []*Lease }

// Leases returns the leases in a new slice, sorted by resource.
func (g *Group) Leases() []*Lease { return slices.Clone(g.leases) }

// Sequencers returns all tokens with their names, which makes the group a [guard.Fence].
func (g *Group) Sequencers() []guard.Sequencer {
	var all []guard.Sequencer
	for _, lease := range g.leases {
		all = append(all, lease.sequencer())
	}
	return all
}

// Lease returns the lease of a resource, or nil if the group does not have it.
func (g *Group) Lease(resource string) *Lease {
	for _, lease := range g.leases {
		if lease.resource == resource {
			return lease
		}
	}
	return nil
}

// Check is [Lease.Check] for all leases.
func (g *Group) Check() error { return checkAll(g.leases) }

// MoveAtMost is [Lease.MoveAtMost].
func (g *Group) MoveAtMost(atMost time.Duration) error { return g.leases[0].MoveAtMost(atMost) }

func checkAll(leases []*Lease) error {
	for _, lease := range leases {
		if err := lease.Check(); err != nil {
			return err
		}
	}
	return nil
}

// HoldAll is [Client.Hold] for 1 to 64 resources. It ignores duplicates, and waits for the locks in
// sorted order, so that two calls cannot deadlock. They share one wait, during which the earlier
// locks are held. If one is not acquired, or is lost before the work starts, HoldAll releases the
// others and returns [ErrNotAcquired].
//
// With a wait, it tries all other locks at once when it has the first. If one is busy, it releases
// those after it before it waits.
//
// The loss of any lease cancels the context of work. The others are renewed until work returns.
func (c *Client) HoldAll(ctx context.Context, resources []string, work func(context.Context, *Group) error, options ...Option) error {
	resources = slices.Compact(slices.Sorted(slices.Values(resources)))
	h := c.newHold()
	h.isGroup = true
	if err := cmp.Or(checkResources(resources), h.apply(options), checkWork(work)); err != nil {
		return err
	}
	return h.run(ctx, resources[0], func(inner context.Context) error {
		inner, cancel := context.WithCancel(inner)
		defer cancel()
		defer context.AfterFunc(h.held, cancel)()
		err := h.acquireAll(inner, resources)
		return cmp.Or(h.checkAcquired(ctx), err)
	}, func() error { return work(h.held, &Group{h.leases}) })
}

func checkResources(resources []string) error {
	if len(resources) < 1 || len(resources) > maxGroupSize {
		return invalid("resources", "must be 1 to %d different names, not %d", maxGroupSize, len(resources))
	}
	for _, resource := range resources {
		if err := checkResource(resource); err != nil {
			return err
		}
	}
	return nil
}

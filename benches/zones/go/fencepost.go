package main

import (
	"context"
	"errors"
	"time"

	"fencepost.invalid/fencepost"
)

type fencepostHolder struct {
	*fencepost.Client
	slots   int
	locks   int
	options []fencepost.Option
}

func connectFencepost(endpoints []string, r request) (holder, error) {
	options := []fencepost.Option{fencepost.WithWait(time.Minute)}
	if r.TTLMs > 0 {
		options = append(options, fencepost.WithTTL(duration(r.TTLMs)))
	}
	client, err := fencepost.New(fencepost.Config{Endpoints: endpoints})
	return fencepostHolder{client, r.Slots, r.Locks, options}, err
}

func (h fencepostHolder) hold(ctx context.Context, resource, side string, work func()) error {
	if side == exclusive {
		return h.HoldExclusive(ctx, resource, func(_ context.Context, lease *fencepost.ExclusiveLease) error {
			work()
			return lease.Check()
		}, h.options...)
	}
	if h.locks > 1 {
		return h.HoldAll(ctx, lockNames(resource, h.locks), func(_ context.Context, group *fencepost.Group) error {
			work()
			return group.Check()
		}, h.options...)
	}
	withLease := func(_ context.Context, lease *fencepost.Lease) error {
		work()
		return lease.Check()
	}
	if side == shared {
		return h.HoldShared(ctx, resource, withLease, h.options...)
	}
	if h.slots > 0 {
		return h.HoldSlot(ctx, resource, h.slots, withLease, h.options...)
	}
	return h.Hold(ctx, resource, withLease, h.options...)
}

func (h fencepostHolder) holdWithToken(ctx context.Context, resource string, work func(int64) error) error {
	return h.Hold(ctx, resource, func(_ context.Context, lease *fencepost.Lease) error {
		return errors.Join(work(lease.Token()), lease.Check())
	}, h.options...)
}

func (h fencepostHolder) readToken(ctx context.Context, resource string) (int64, error) {
	state, err := h.Inspect(ctx, resource)
	return state.Token, err
}

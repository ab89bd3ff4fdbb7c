package fencepost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	defaultTTL = 30 * time.Second
	minTTL     = 100 * time.Millisecond
	maxTTL     = 24 * time.Hour
	maxWait    = 24 * time.Hour
)

// An Option changes how [Client.Hold] and its variants acquire a lock.
type Option func(*holdOptions)

type holdOptions struct {
	ttl, wait time.Duration
	election  bool
}

// WithTTL sets how long the lease lasts without a renewal, and thus how long a crashed holder blocks
// the resource: 100 ms to 24 h. The default is 30 s.
func WithTTL(ttl time.Duration) Option { return func(o *holdOptions) { o.ttl = ttl } }

// WithWait sets how long [Client.Hold] waits in the queue: up to 24 h. By default, it does not wait.
func WithWait(wait time.Duration) Option { return func(o *holdOptions) { o.wait = wait } }

func (o *holdOptions) apply(options []Option) error {
	for _, option := range options {
		if option == nil {
			return invalid("options", "must not contain nil")
		}
		option(o)
	}
	switch {
	case o.ttl < minTTL || o.ttl > maxTTL:
		return invalid("ttl", "must be 100ms to 24h, not %v", o.ttl)
	case o.wait < 0 || o.wait > maxWait:
		return invalid("wait", "must be 0 to 24h, not %v", o.wait)
	case o.wait != 0 && o.election:
		return invalid("wait", "Lead waits without a limit; use Hold")
	}
	return nil
}

// Hold acquires the lock of a resource, calls work, and releases the lock when work returns or
// panics. If another holder has the lock, it returns [ErrNotAcquired]. Locks are not reentrant.
//
// The client renews the lease while work runs. If it cannot, it cancels the context of work with
// the cause [ErrLost] before another holder can get the lock. Hold then returns an error that wraps
// both ErrLost and the error of work. Otherwise it returns the error of work unchanged.
//
// If ctx ends during the wait, Hold leaves the queue and returns ctx.Err(). If it ends later, so
// does the context of work, but the lock is kept until work returns.
func (c *Client) Hold(ctx context.Context, resource string, work func(context.Context, *Lease) error, options ...Option) error {
	return c.hold(ctx, resource, work, holdOptions{ttl: defaultTTL}, options)
}

// Lead runs work as the elected leader, for one term. It is [Client.Hold] with a wait that has no
// limit and outlasts outages of the cluster. Errors such as a missing permission still end it.
func (c *Client) Lead(ctx context.Context, resource string, work func(context.Context, *Lease) error, options ...Option) error {
	return c.hold(ctx, resource, work, holdOptions{ttl: defaultTTL, election: true}, options)
}

func (c *Client) hold(ctx context.Context, resource string, work func(context.Context, *Lease) error, settings holdOptions, options []Option) error {
	if err := cmp.Or(checkResource(resource), settings.apply(options), checkWork(work)); err != nil {
		return err
	}
	held, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lease := &Lease{client: c, resource: resource, holder: c.newHolder(), ttl: settings.ttl, notify: cancel}
	err := c.operate(ctx, func(ctx context.Context) error {
		if settings.election {
			return c.campaign(ctx, lease)
		}
		return c.acquire(ctx, lease, settings.wait)
	})
	if err != nil {
		return err
	}
	return finishAfter(lease.finish, func() error {
		if err := c.checkCancelled(ctx); err != nil {
			return err
		}
		return work(held, lease)
	})
}

func checkWork[T any](work func(context.Context, T) error) error {
	if work == nil {
		return invalid("work", "must not be nil")
	}
	return nil
}

// checkCancelled must follow each acquisition: Close may have missed the new lease, and waits for
// its release.
func (c *Client) checkCancelled(ctx context.Context) error {
	if c.open.Err() != nil {
		return ErrClosed
	}
	return ctx.Err()
}

// checkAcquired returns why the work must not start, in a hold that made more calls after a grant.
func (c *Client) checkAcquired(ctx context.Context, check func() error) error {
	loss := check() // Close also causes a loss, so it is checked afterwards.
	if err := c.checkCancelled(ctx); err != nil || loss == nil {
		return err
	}
	return fmt.Errorf("%w: %v", ErrNotAcquired, loss)
}

// finishAfter calls finish when work returns or panics, and adds a loss to the error of work.
func finishAfter(finish, work func() error) (err error) {
	defer func() {
		switch loss := finish(); {
		case err == nil:
			err = loss
		case loss != nil && !errors.Is(err, loss):
			err = fmt.Errorf("%w (%w)", err, loss)
		}
	}()
	return work()
}

package fencepost

import (
	"cmp"
	"context"
	"sync/atomic"
)

// A Handle is a lock from [Client.Lock] or [Client.ResumeLock]. It is safe for concurrent use.
type Handle struct {
	*Lease
	hold      *hold
	unlocking atomic.Bool
	unlocked  chan struct{}
	loss      error // set before unlocked is closed
}

// Lock is [Client.Hold] for code that locks and unlocks in separate places. It has the same options
// and errors. ctx limits only the acquisition. [WithAtLeast] also needs [WithReleaseOnMarkFailed] or
// [WithKeepAfterFailure], because a handle cannot see whether the work has failed.
//
// The client renews the lease until [Handle.Unlock] or the time of [WithAtMost], even if the program
// drops the handle. [Client.Close] treats it as running work, so unlock first.
func (c *Client) Lock(ctx context.Context, resource string, options ...Option) (*Handle, error) {
	h := c.newHold()
	if err := cmp.Or(checkResource(resource), h.apply(options)); err != nil {
		return nil, err
	}
	return h.newHandle(ctx, resource, func(ctx context.Context) error { return h.acquire(ctx, resource, h.wait) })
}

func (h *hold) newHandle(ctx context.Context, resource string, acquire func(context.Context) error) (*Handle, error) {
	if h.atLeast != 0 && !h.releaseOnMarkFailed && !h.keepAfterFailure {
		withWork := "Hold"
		if h.resumes {
			withWork = "Resume"
		}
		return nil, invalid("atLeast", "a handle cannot see that its job has failed, so the retry would be skipped: "+
			"pass the job to %s, or add WithReleaseOnMarkFailed and call MarkFailed after a failure, "+
			"or add WithKeepAfterFailure if the job must never repeat", withWork)
	}
	if err := h.lock(ctx, context.WithoutCancel(ctx), resource, acquire); err != nil {
		return nil, err
	}
	return &Handle{Lease: h.leases[0], hold: h, unlocked: make(chan struct{})}, nil
}

// Context returns a context that ends with the lock. After a loss, its cause wraps [ErrLost]. It has
// the values of the context of [Client.Lock], but not its deadline.
//
// The exception is a successful [Lease.Detach]: the context then stays valid without the lock until
// [Handle.Unlock], so that the caller can send the ticket.
func (h *Handle) Context() context.Context { return h.hold.held }

// Unlock releases the lock, even if ctx has ended. It returns nil, or an error that wraps [ErrLost]
// if the lock was lost before. It may be called repeatedly. If the work has failed, first call
// [Lease.MarkFailed], or [WithAtLeast] keeps the lock. A lost lock needs no such call.
//
// Unlock waits for the cluster at most for [Config.Timeout]. Without [WithReleaseOnMarkFailed], it waits only
// 250 ms after ctx has ended. The release then continues in the background. After the timeout, Unlock first logs a warning.
func (h *Handle) Unlock(ctx context.Context) error {
	if !h.unlocking.Swap(true) {
		h.loss = h.hold.unlock(ctx)
		close(h.unlocked)
	} else if !await(ctx, h.unlocked, never) {
		return h.finish()
	}
	return h.loss
}

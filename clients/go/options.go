package fencepost

import "time"

const (
	defaultTTL = 30 * time.Second
	minTTL     = 100 * time.Millisecond
	maxTTL     = 24 * time.Hour
	maxWait    = 24 * time.Hour
	maxTimeout = 24 * time.Hour

	// A maximum hold lowers the default TTL no further, or a slow grant could expire before it arrives.
	minDefaultTTL = 2 * time.Second
)

// An Option changes how [Client.Hold] and its variants acquire a lock.
type Option func(*holdOptions)

type holdOptions struct {
	ttl, wait           time.Duration
	atLeast, atMost     time.Duration
	timeout             time.Duration // 0 means that of the client
	ownerName           *string       // nil without WithOwner
	hasTTL              bool
	keepAfterFailure    bool
	releaseOnMarkFailed bool
	election            bool
	resumes             bool
}

// WithTTL sets how long the lease lasts without a renewal, and thus how long a crashed holder blocks
// the resource: 100 ms to 24 h. The default is 30 s, or a shorter [WithAtMost], but at least 2 s.
func WithTTL(ttl time.Duration) Option { return func(o *holdOptions) { o.ttl, o.hasTTL = ttl, true } }

// WithWait sets how long [Client.Hold] waits in the queue: up to 24 h. By default, it does not wait.
func WithWait(wait time.Duration) Option { return func(o *holdOptions) { o.wait = wait } }

// WithAtLeast keeps the resource locked for this long after the work starts: 100 ms to 24 h, or 0
// for no minimum. A scheduler whose clock is late then skips a job that has already run.
//
// The hold still returns with its work. The minimum applies only after a success. If the hold returns an error,
// also that of a cancellation or of a lost lock, it releases the lock, so that a retry can run. So it does after
// a panic and after [Lease.MarkFailed]. The minimum raises the TTL, so that it survives a crash.
//
// A [Handle] cannot see the result of the work. So [Client.Lock] and [Client.ResumeLock] accept a minimum only
// with [WithReleaseOnMarkFailed] or [WithKeepAfterFailure].
func WithAtLeast(atLeast time.Duration) Option { return func(o *holdOptions) { o.atLeast = atLeast } }

// WithKeepAfterFailure applies [WithAtLeast] after a failure too, for a job that must never repeat.
func WithKeepAfterFailure() Option { return func(o *holdOptions) { o.keepAfterFailure = true } }

// WithReleaseOnMarkFailed allows [WithAtLeast] for a [Handle]. With it, you promise to call [Lease.MarkFailed]
// before [Handle.Unlock] if the work has failed or was cancelled. Otherwise the retry would skip the job.
// A hold with a work function does not need it.
func WithReleaseOnMarkFailed() Option { return func(o *holdOptions) { o.releaseOnMarkFailed = true } }

// WithAtMost takes the lock from work that runs for this long: the client cancels its context with
// the cause [ErrLost], and releases the lock 100 ms later, even if the work still runs. It must not
// be below the minimum; 0 means no maximum. It lowers the default of [WithTTL]. See also [Lease.MoveAtMost].
func WithAtMost(atMost time.Duration) Option { return func(o *holdOptions) { o.atMost = atMost } }

// WithTimeout replaces [Config.Timeout] for all that one hold waits for: the acquisition,
// [Lease.Detach] and the release. It is at most 24 h; 0 means the client's. In an outage, a hold with
// a wait of 1 s and a timeout of 1 s fails within 3 s.
func WithTimeout(timeout time.Duration) Option { return func(o *holdOptions) { o.timeout = timeout } }

// WithOwner names the owner of the hold, such as the id of a job, so that [Client.TicketOf] finds its
// lock. It replaces [Config.Holder], and has 1 to 44 characters and no slash. Two holds with one owner
// still exclude each other.
func WithOwner(owner string) Option { return func(o *holdOptions) { o.ownerName = &owner } }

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
	case o.wait != 0 && o.resumes:
		return invalid("wait", "a ticket is resumed without a wait")
	case o.ownerName != nil && o.resumes:
		return invalid("owner", "a resumed lock keeps the owner of its ticket")
	case o.timeout < 0 || o.timeout > maxTimeout:
		return invalid("timeout", "must be 0 to 24h, not %v", o.timeout)
	case o.atLeast != 0 && (o.atLeast < minTTL || o.atLeast > maxTTL):
		return invalid("atLeast", "must be 100ms to 24h, not %v", o.atLeast)
	case o.keepAfterFailure && o.atLeast == 0:
		return invalid("keepAfterFailure", "needs WithAtLeast, which says how long the lock stays held")
	case o.releaseOnMarkFailed && o.atLeast == 0:
		return invalid("releaseOnMarkFailed", "needs WithAtLeast; without a minimum, the lock is always released")
	case o.releaseOnMarkFailed && o.keepAfterFailure:
		return invalid("releaseOnMarkFailed", "cannot be used with WithKeepAfterFailure, which keeps the lock after a failure")
	case o.atMost != 0 && o.atMost < max(o.atLeast, time.Millisecond):
		return invalid("atMost", "must be at least %v, not %v", max(o.atLeast, time.Millisecond), o.atMost)
	}
	if !o.hasTTL && o.atMost != 0 {
		o.ttl = min(o.ttl, max(o.atMost, minDefaultTTL))
	}
	o.ttl = max(o.ttl, o.atLeast)
	return nil
}

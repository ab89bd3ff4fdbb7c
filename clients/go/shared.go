package fencepost

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"fencepost.invalid/fencepost/guard"
	"fencepost.invalid/fencepost/internal/name"
)

// Clients in all languages and releases share these values.
const (
	// sharedSlots can never rise: an older exclusive holder would not fence the new slots.
	sharedSlots     = 256
	sharedInfix     = "/shared/"
	exclusiveSuffix = "/exclusive"
	maxSharedName   = name.MaxResource - len(sharedInfix+"255")
)

// whyNoMove explains why a shared lock has neither tickets nor owners.
const whyNoMove = "a shared lock cannot move to another holder, because a new token would lose its position in the order"

// HoldShared is [Client.Hold] for the shared side of a lock: up to 256 holders run their work at once,
// but never beside a holder of [Client.HoldExclusive]. It also waits for an exclusive caller that still
// waits for earlier shared holders, so neither side starves. While either side is in use, the cluster refuses
// a plain Hold of the same name. While a plain lock of the name is held, the cluster refuses both sides. The hold
// retries for its wait and its timeout, and then returns a temporary [CallError], not [ErrNotAcquired].
//
// The name has at most 149 characters, and the caller needs the right to read resource+"/". The lease is
// that of one slot, such as resource+"/shared/7". Pass it to [guard.Fenced]: only a table of marks fences
// both sides. [WithOwner], [WithAtLeast] and [Lease.Detach] are refused.
//
// Do not nest two shared holds of one name: if an exclusive caller arrives between them, it and the inner
// hold block until a wait ends.
//
// A caller already has its grant while it waits for the other side. If it loses that grant, for example
// by a revocation, HoldShared returns [ErrLost] without running work. After an expiry, it first uses the
// rest of its wait to try again.
func (c *Client) HoldShared(ctx context.Context, resource string, work func(context.Context, *Lease) error, options ...Option) error {
	s := &sharedRequest{hold: c.newHold(), name: resource}
	if err := cmp.Or(s.prepare(options), checkWork(work)); err != nil {
		return err
	}
	s.warnOfMistakes()
	return s.run(ctx, resource, s.enter, s.withLease(work))
}

// HoldExclusive is the other side of [Client.HoldShared]: work runs alone. Exclusive callers are served in
// order. The limits and errors are those of HoldShared, except that [WithAtLeast] only logs a warning. A minimum
// hold blocks all shared holders for that time, even if the caller crashes while it waits. For a scheduled job, put
// the minimum on a plain [Client.Hold] of another name, and call HoldExclusive inside it.
//
// There are no upgrades: inside a shared hold of the same name, HoldExclusive blocks until its wait ends.
func (c *Client) HoldExclusive(ctx context.Context, resource string, work func(context.Context, *ExclusiveLease) error, options ...Option) error {
	s := &sharedRequest{hold: c.newHold(), name: resource, isExclusive: true}
	if err := cmp.Or(s.prepare(options), checkWork(work)); err != nil {
		return err
	}
	s.warnOfMistakes()
	return s.run(ctx, resource, s.enter, func() error { return work(s.held, &ExclusiveLease{resource, s.leases[0]}) })
}

// prepare validates the name, and applies the options.
func (s *sharedRequest) prepare(options []Option) error {
	s.isSharedLock = true
	if err := name.Check(s.name, maxSharedName); err != nil {
		return invalid("resource", "%v", err)
	}
	switch err := s.holdOptions.apply(options); {
	case err != nil:
		return err
	case s.ownerName != nil:
		return invalid("owner", whyNoMove)
	case s.atLeast != 0 && !s.isExclusive:
		return invalid("atLeast", "cannot be used with a shared hold: other shared holders can start at any time, "+
			"so a minimum hold cannot stop the job from running again; "+
			"put the minimum hold on a separate plain lock, and take the shared side inside it")
	}
	return nil
}

// warnOfMistakes reports valid arguments that rarely do what the caller wants.
func (s *sharedRequest) warnOfMistakes() {
	log := s.client.log
	if s.atLeast != 0 {
		log.exclusiveMinimum.Do(func() {
			log.warn(fmt.Sprintf("the exclusive hold of %q has a minimum hold, which blocks all shared holders for that time, "+
				"even if this process dies while it waits: put the minimum hold on a separate plain lock, "+
				"and take the exclusive side inside it", s.name))
		})
	}
	if trimmed := strings.TrimRight(s.name, "/"); trimmed != s.name {
		log.finalSlash.Do(func() {
			log.warn(fmt.Sprintf("the shared lock %q ends with a slash, so it is a different lock from %q: "+
				"only access rules need the slash", s.name, trimmed))
		})
	}
}

func sharedSlot(lock string, n int) string { return lock + sharedInfix + strconv.Itoa(n) }

func allSharedSlots(lock string) []string {
	slots := make([]string, sharedSlots)
	for n := range slots {
		slots[n] = sharedSlot(lock, n)
	}
	return slots
}

// An ExclusiveLease is the lock of [Client.HoldExclusive]. It is safe for concurrent use.
//
// Pass it to [guard.Fenced]. Once that transaction has committed, the database refuses all earlier holders
// of both sides. It has no single token and no headers, because one mark would not fence the shared side.
type ExclusiveLease struct {
	name  string
	lease *Lease
}

// Name returns the name that the caller has passed to [Client.HoldExclusive].
func (e *ExclusiveLease) Name() string { return e.name }

// Sequencers returns the holder's token for each of the lock's 257 resources, sorted by resource. This
// makes it a [guard.Fence]. A transaction must present all of them.
func (e *ExclusiveLease) Sequencers() []guard.Sequencer {
	resources := append(allSharedSlots(e.name), e.lease.resource)
	slices.Sort(resources)
	all := make([]guard.Sequencer, len(resources))
	for i, resource := range resources {
		all[i] = guard.Sequencer{Issuer: e.lease.issuer, Resource: resource, Token: e.lease.Token()}
	}
	return all
}

// Check is [Lease.Check].
func (e *ExclusiveLease) Check() error { return e.lease.Check() }

// MoveAtMost is [Lease.MoveAtMost].
func (e *ExclusiveLease) MoveAtMost(atMost time.Duration) error { return e.lease.MoveAtMost(atMost) }

// Remaining is [Lease.Remaining].
func (e *ExclusiveLease) Remaining() time.Duration { return e.lease.Remaining() }

// RunningOut is [Lease.RunningOut].
func (e *ExclusiveLease) RunningOut(notice time.Duration) (<-chan struct{}, error) {
	return e.lease.RunningOut(notice)
}

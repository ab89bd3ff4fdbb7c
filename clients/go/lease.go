package fencepost

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/guard"
)

// releaseDelay lets work that has reached its maximum react before another holder gets the lock.
const releaseDelay = 100 * time.Millisecond

// A Lease is a held lock. It is safe for concurrent use.
type Lease struct {
	client                   *Client
	owner                    *hold
	resource, holder, issuer string
	clusterID                string // empty after a resume
	token                    uint64
	ttl                      time.Duration
	notify                   context.CancelCauseFunc

	mu                sync.Mutex
	renewAt, deadline time.Duration // on the client's clock
	keepUntil, loseAt time.Duration // the ends of the minimum and the maximum hold
	keep              time.Duration // the TTL that Detach may have set
	renewalFailure    error         // since the last acknowledged renewal
	stalledBefore     time.Duration // the total of the stall meter at that renewal
	ended             error         // final
	isStopping        bool          // Close has ended it for its holder, but it is renewed until the work has stopped
	isRevoked         bool          // the next holder may wait for its release
	isFinished        bool          // its work has returned
	cleanup           *cleanupJob   // final
	reporting         bool          // from the event "acquired" until the last one
	acquiredAt        time.Duration
}

func (h *hold) newLease(resource string, ttl time.Duration, notify context.CancelCauseFunc) *Lease {
	return &Lease{client: h.client, owner: h, resource: resource, holder: h.holder, ttl: ttl, notify: notify, loseAt: never}
}

// Token returns the fencing token. Send it with each write.
func (l *Lease) Token() int64 { return int64(l.token) }

// Resource returns the name of the lock.
func (l *Lease) Resource() string { return l.resource }

// Holder returns the unique name of this hold. A cluster with access control shows it after the
// name of the caller and "/".
func (l *Lease) Holder() string { return l.holder }

// Issuer returns the name of the cluster's issuer. Only tokens of one issuer can be compared.
func (l *Lease) Issuer() string { return l.issuer }

// Header returns the fencing headers for a request to a guarded service, in a new map.
func (l *Lease) Header() http.Header { return l.sequencer().Header() }

// Metadata returns the fencing headers with lower-case keys, for gRPC's metadata.New and for messages.
func (l *Lease) Metadata() map[string]string { return l.sequencer().Metadata() }

// Sequencers returns the token with its names, which makes the lease a [guard.Fence].
func (l *Lease) Sequencers() []guard.Sequencer { return l.sequencer().Sequencers() }

func (l *Lease) sequencer() guard.Sequencer {
	return guard.Sequencer{Issuer: l.issuer, Resource: l.resource, Token: l.Token()}
}

// Check returns a [LostError] if the lease has ended. It reads the clock and makes no call.
// The lock can be lost right after Check, so it does not replace a guard.
func (l *Lease) Check() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkLocked(l.client.now())
}

// MoveAtMost moves the limit of [WithAtMost] to this long from now, at least 1 ms, or gives the hold
// its first limit. Work that calls it after each step loses its lock when it is stuck.
//
// It makes no call, so an outage can still end the lease earlier.
// It applies to all leases of a [Group]. If one has ended, it returns an error that wraps [ErrLost].
func (l *Lease) MoveAtMost(atMost time.Duration) error {
	if atMost < time.Millisecond {
		return invalid("atMost", "must be at least 1ms, not %v", atMost)
	}
	loseAt := timeAfter(l.client.now(), atMost)
	err := checkAll(l.owner.leases)
	for _, lease := range l.owner.leases {
		if err == nil {
			err = lease.moveMaximum(loseAt)
		}
	}
	l.owner.reschedule()
	return err
}

// MarkFailed reports that the work has failed, so that the end of the hold ignores [WithAtLeast]. Call it
// before [Handle.Unlock]: see [WithReleaseOnMarkFailed]. A work function can simply return its error.
func (l *Lease) MarkFailed() { l.owner.hasFailed.Store(true) }

// dropMinimum lets a retry run after the hold has failed.
func (l *Lease) dropMinimum() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropMinimumLocked()
}

func (l *Lease) dropMinimumLocked() {
	if !l.owner.keepAfterFailure {
		l.keepUntil = 0
	}
}

func (l *Lease) moveMaximum(loseAt time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.checkLocked(l.client.now()) == nil {
		l.loseAt = loseAt
	}
	return l.ended
}

// timeAfter adds without an overflow.
func timeAfter(start, duration time.Duration) time.Duration {
	return start + min(duration, never-start)
}

func (l *Lease) checkLocked(now time.Duration) error {
	if now >= l.loseAt {
		l.loseAt = never
		l.loseLocked(LossMaximumHold, errors.New("the hold has reached its maximum time"))
		time.AfterFunc(releaseDelay, func() { l.release() })
	}
	if (l.ended == nil || l.isStopping) && now >= l.deadline {
		l.loseLocked(LossNotRenewed, describeLateRenewal(l.ttl, l.client.renewer.stalls.total(now)-l.stalledBefore, l.renewalFailure))
	}
	return l.ended
}

func (l *Lease) isRenewable() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.isRenewableLocked(l.client.now())
}

func (l *Lease) isRenewableLocked(now time.Duration) bool {
	return l.checkLocked(now) == nil || l.isStopping
}

// schedule gives the notices that are due. It returns when the lease needs a renewal, and when it needs a check.
func (l *Lease) schedule(now time.Duration) (renewAt, checkAt time.Duration, live bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isRenewableLocked(now) {
		return never, l.loseAt, false
	}
	end := min(l.deadline, l.loseAt)
	return l.renewAt, end - l.owner.notices.give(end-now), true
}

// limit counts the minimum and the maximum hold from the start of the work.
func (l *Lease) limit(start, atLeast, atMost time.Duration) {
	loseAt := never
	if atMost != 0 {
		loseAt = timeAfter(start, atMost)
	}
	l.mu.Lock()
	l.keepUntil, l.loseAt = start+atLeast, loseAt
	l.mu.Unlock()
	l.client.renewer.wake(loseAt)
}

// margin covers clock drift and a late notification.
func (l *Lease) margin() time.Duration { return min(l.ttl/20, 100*time.Millisecond) }

// confirm counts the lease from the time at which its request was sent. Once the lease is shared,
// the caller must hold mu.
func (l *Lease) confirm(sent time.Duration, leaseMs uint64) {
	length := fromMillis(leaseMs)
	l.renewAt = sent + length/3
	l.deadline = sent + length - l.margin()
	l.renewalFailure, l.stalledBefore = nil, l.client.renewer.stalls.total(l.client.now())
}

func (l *Lease) applyRenewal(sent time.Duration, outcome *pb.RenewOutcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch now, renewed := l.client.now(), outcome.GetRenewed(); {
	case !l.isRenewableLocked(now): // The timer may not have noticed the deadline yet.
	case renewed == nil:
		l.loseLocked(describeEnd(outcome.GetEnded()))
	default:
		l.reportLocked(EventRenewed, l.deadline-now, nil)
		l.confirm(sent, renewed.LeaseMs)
	}
}

func (l *Lease) recordFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.client.now() < l.deadline { // A later failure has not caused the loss.
		l.renewalFailure = err
	}
	if l.reporting {
		failure := &CallError{method: "Renew", status: status.Convert(err)}
		l.reportLocked(EventRenewalFailed, max(l.deadline-l.client.now(), 0), failure)
	}
}

func (l *Lease) lose(reason LossReason, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loseLocked(reason, cause)
}

// loseUnlessFrom takes the cluster of a response. Another cluster knows nothing about the grants before this one.
func (l *Lease) loseUnlessFrom(clusterID string) {
	if clusterID != l.clusterID {
		l.lose(LossUnknown, errors.New("another cluster has answered"))
	}
}

func (l *Lease) loseLocked(reason LossReason, cause error) {
	l.isRevoked = l.isRevoked || reason == LossRevoked
	if l.isStopping = false; l.ended == nil {
		l.ended = l.lossError(reason, cause)
		l.dropMinimumLocked()
		l.notify(l.ended)
		l.announceEndLocked(EventLost, l.ended)
	}
}

func (l *Lease) announceEndLocked(kind EventKind, loss error) {
	l.owner.notices.give(0)
	l.reportEndLocked(kind, loss)
}

// finish marks the lease as ended when no work runs under it. It returns the loss, if there was one.
func (l *Lease) finish() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	loss := l.checkLocked(l.client.now())
	l.loseAt, l.isStopping, l.isFinished = never, false, true
	if loss == nil || errors.Is(loss, errReleased) || errors.Is(loss, errDetached) {
		l.ended = l.lossError(LossReleased, errReleased)
		l.announceEndLocked(EventReleased, nil)
		return nil
	}
	return loss
}

// end returns the cleanup of a lease that is marked as ended. The caller must start a new one.
func (l *Lease) end() (_ *cleanupJob, isNew bool) {
	defer l.client.stopping.remove(l.owner)
	defer l.client.renewer.remove(l) // Until then, Close finds the lease; from then on, its cleanup.
	l.mu.Lock()
	defer l.mu.Unlock()
	if isNew = l.cleanup == nil; isNew {
		job := &cleanupJob{resource: l.resource, holder: l.holder, token: l.token, isFinished: l.isFinished, timeout: l.owner.timeout}
		if !l.isRevoked { // A revocation ends the minimum hold.
			job.keepUntil = l.keepUntil
		}
		l.cleanup = l.client.cleanup.add(job, max(l.ttl, l.keep))
	}
	return l.cleanup, isNew
}

// release starts the cleanup in the background, unless it has started.
func (l *Lease) release() *cleanupJob {
	job, isNew := l.end()
	if isNew {
		l.client.cleanup.start(job)
	}
	return job
}

// lossAtRelease returns the loss that the answer to the release shows, or nil. The lock may have been
// revoked or taken over at any time since the last renewal, but an expiry came after the work.
func (l *Lease) lossAtRelease(ended *pb.Ended) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	// A detach that has failed may still have reached the cluster, and the ticket's owner may resume it.
	isTakenOver := ended.GetHow() == pb.EndedHow_ENDED_HOW_SUPERSEDED && l.keep == 0
	if isTakenOver || ended.GetHow() == pb.EndedHow_ENDED_HOW_REVOKED {
		return l.lossError(describeEnd(ended))
	}
	return nil
}

package fencepost

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/guard"
)

var errReleased = fmt.Errorf("%w: it was released when the work returned", ErrLost)

// A Lease is a held lock. It is safe for concurrent use.
type Lease struct {
	client                   *Client
	resource, holder, issuer string
	token                    uint64
	ttl                      time.Duration
	notify                   context.CancelCauseFunc

	mu                sync.Mutex
	renewAt, deadline time.Duration // on the client's clock
	renewalFailure    error         // since the last acknowledged renewal
	ended             error         // final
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
func (l *Lease) Header() http.Header {
	return guard.Sequencer{Issuer: l.issuer, Resource: l.resource, Token: l.Token()}.Header()
}

// Check returns an error that wraps [ErrLost] if the lease has ended. It reads the clock and makes
// no call. The lock can be lost right after Check, so it does not replace a guard.
func (l *Lease) Check() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.checkLocked(l.client.now())
}

func (l *Lease) checkLocked(now time.Duration) error {
	if l.ended == nil && now >= l.deadline {
		reason := "the lease was not renewed in time"
		if l.renewalFailure != nil {
			reason += ": " + status.Convert(l.renewalFailure).Message()
		}
		l.loseLocked(errors.New(reason))
	}
	return l.ended
}

// schedule returns when the lease needs a renewal and when it is lost, unless it has ended.
func (l *Lease) schedule(now time.Duration) (renewAt, deadline time.Duration, live bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.renewAt, l.deadline, l.checkLocked(now) == nil
}

// confirm counts the lease from the time at which its request was sent. The margin covers clock
// drift and a late notification. Once the lease is shared, the caller must hold mu.
func (l *Lease) confirm(sent time.Duration, leaseMs uint64) {
	length := fromMillis(leaseMs)
	l.renewAt = sent + length/3
	l.deadline = sent + length - min(l.ttl/20, 100*time.Millisecond)
	l.renewalFailure = nil
}

func (l *Lease) applyRenewal(sent time.Duration, outcome *pb.RenewOutcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if renewed := outcome.GetRenewed(); renewed == nil {
		l.loseLocked(endReason(outcome.GetEnded()))
	} else if l.checkLocked(l.client.now()) == nil {
		l.confirm(sent, renewed.LeaseMs)
	}
}

func (l *Lease) recordFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewalFailure = err
}

func (l *Lease) lose(reason error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loseLocked(reason)
}

func (l *Lease) loseLocked(reason error) {
	if l.ended == nil {
		l.ended = l.lossError(reason)
		l.notify(l.ended)
	}
}

func (l *Lease) lossError(reason error) error {
	return fmt.Errorf("%w: %q with token %d: %w", ErrLost, l.resource, l.token, reason)
}

// finish ends and releases the lease after the work. It returns the loss, if there was one.
func (l *Lease) finish() error {
	l.mu.Lock()
	loss := l.checkLocked(l.client.now())
	if loss == nil {
		l.ended = errReleased
		l.notify(nil)
	}
	l.mu.Unlock()

	// An expiry came after the check above. A revocation may have come at any time since the last renewal.
	if ended := l.release().GetEnded(); loss == nil && ended.GetHow() == pb.EndedHow_ENDED_HOW_REVOKED {
		return l.lossError(endReason(ended))
	}
	return loss
}

// release gives up a lease that is marked as ended. Of Hold and Close, only the first sends the call.
func (l *Lease) release() *pb.ReleaseResponse {
	if !l.client.renewer.remove(l) {
		return nil
	}
	defer l.client.pending.Done()
	return l.client.release(l.resource, l.holder, l.token)
}

func endReason(ended *pb.Ended) error {
	if ended == nil {
		return errors.New("the cluster does not know the grant")
	}
	return fmt.Errorf("the grant has ended (%s)", strings.ToLower(strings.TrimPrefix(ended.How.String(), "ENDED_HOW_")))
}

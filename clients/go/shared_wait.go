package fencepost

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// An earlierWait follows the grants of a shared lock that must end before a lease may be used. Its watch
// and its reads run in separate goroutines, so that a slow read delays nothing else.
type earlierWait struct {
	request       *sharedRequest
	lease         *Lease
	stop          context.CancelFunc
	watchAnswered atomic.Bool
	watchEnded    chan struct{}

	mu           sync.Mutex
	earlier      []*pb.Grant
	reliesOnRead bool  // a read has shown the end of a grant before the watch did
	failure      error // of a read
}

// awaitEarlier waits until the other side has no grant with a lower token. ctx must end with the lease,
// and the caller must check both afterwards.
func (s *sharedRequest) awaitEarlier(ctx context.Context, lease *Lease) error {
	// Any state that has the caller's grant shows all earlier ones, so the leader needs no round trip for this read.
	earlier, cursor, err := s.readEarlier(ctx, lease, lease.token, s.waitEnd)
	if err != nil || len(earlier) == 0 {
		return err
	}
	if s.waitLeft() == 0 {
		return s.notAcquired(earlier)
	}
	for _, grant := range earlier {
		s.warnIfNested(grant.Resource)
	}
	waiting, stop := context.WithCancel(ctx)
	w := &earlierWait{request: s, lease: lease, stop: stop, watchEnded: make(chan struct{}), earlier: earlier}
	var followers sync.WaitGroup
	defer followers.Wait() // They use the hold, which the caller goes on to change.
	followers.Go(func() { w.watch(waiting, cursor) })
	followers.Go(func() { w.poll(waiting) })
	sleep(waiting, s.waitLeft())
	stop()
	if needsRenewal, err := w.result(); err != nil || !needsRenewal {
		return err
	}
	// Unlike the watch, a read of the other side does not show that the caller's own grant was revoked.
	options := callOptions{deadline: deadlineIn(max(s.waitLeft(), s.callTimeout())), timeout: urgentTimeout, lane: laneImmediate}
	outcomes, sent, err := s.client.renew(ctx, options, func() []*Lease { return []*Lease{lease} })
	if err == nil {
		lease.applyRenewal(sent, outcomes[0])
	}
	return err
}

func (s *sharedRequest) notAcquired(earlier []*pb.Grant) error {
	first := slices.MinFunc(earlier, func(a, b *pb.Grant) int { return cmp.Compare(a.Token.GetValue(), b.Token.GetValue()) })
	return errorf("%w: %q is held by %q, which has %q%s", ErrNotAcquired, s.name, first.Holder, first.Resource, s.ownHolderHint(first.Resource))
}

func (w *earlierWait) result() (needsRenewal bool, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.earlier) > 0 {
		return false, cmp.Or(w.failure, w.request.notAcquired(w.earlier))
	}
	return w.reliesOnRead, nil
}

func (w *earlierWait) watch(ctx context.Context, after *pb.Cursor) {
	defer close(w.watchEnded)
	w.lease.client.watchPrefix(ctx, w.request.name+"/", after, func(message *pb.WatchResponse) {
		w.watchAnswered.Store(true)
		w.mu.Lock() // The waiter must not see a part of a message.
		defer w.mu.Unlock()
		if ctx.Err() == nil {
			w.applyLocked(message)
		}
	})
}

func (w *earlierWait) applyLocked(message *pb.WatchResponse) {
	if id := message.Header.GetClusterId(); id != "" {
		w.lease.loseUnlessFrom(id)
	}
	for _, event := range message.Events {
		switch token := event.Token.GetValue(); {
		case event.Kind == pb.WatchEventKind_WATCH_EVENT_KIND_REVOCATION_PENDING && token == w.lease.token:
			w.lease.lose(describeEnd(&pb.Ended{How: pb.EndedHow_ENDED_HOW_REVOKED}))
		case !endsGrant(event): // An earlier holder may still work while its revocation is pending.
		case token == w.lease.token:
			w.lease.lose(describeEnd(&pb.Ended{How: grantEnds[event.Kind]}))
		default:
			w.earlier = slices.DeleteFunc(w.earlier, func(grant *pb.Grant) bool { return grant.Token.GetValue() == token })
		}
	}
	if len(w.earlier) == 0 {
		w.stop()
	}
}

// poll repeats the read, because the watch can fail or fall silent.
func (w *earlierWait) poll(ctx context.Context) {
	// The wait ends before the retries do. Its record then shows the outage.
	retryEnd := w.request.waitEnd.Add(maxTimeout)
	for pause := listInterval; ctx.Err() == nil; pause = min(2*pause, watchedListInterval) {
		if sleep(ctx, shortened(pause)); w.watchAnswered.Load() {
			await(ctx, w.watchEnded, shortened(watchedListInterval-pause))
		}
		w.request.yield()
		// Without a token, because a deposed leader could show an ended grant again and again.
		live, _, err := w.request.readEarlier(ctx, w.lease, 0, retryEnd)
		w.mu.Lock()
		if ctx.Err() == nil {
			w.applyReadLocked(live, err)
		}
		w.mu.Unlock()
	}
}

// applyReadLocked only removes grants, because the watch may be ahead of the read.
func (w *earlierWait) applyReadLocked(live []*pb.Grant, failure error) {
	if w.failure = failure; failure != nil {
		w.stop()
		return
	}
	isLive := map[uint64]bool{}
	for _, grant := range live {
		isLive[grant.Token.GetValue()] = true
	}
	before := len(w.earlier)
	w.earlier = slices.DeleteFunc(w.earlier, func(grant *pb.Grant) bool { return !isLive[grant.Token.GetValue()] })
	w.reliesOnRead = w.reliesOnRead || len(w.earlier) < before
	if len(w.earlier) == 0 {
		w.stop()
	}
}

// shortened takes up to half off a pause, so that many waiters do not read at once.
func shortened(pause time.Duration) time.Duration { return pause - rand.N(pause/2+1) }

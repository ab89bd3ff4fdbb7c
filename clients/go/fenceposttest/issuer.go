package fenceposttest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// isolatedOffset, in microseconds, keeps tokens about 54 years behind those of real clusters.
const isolatedOffset = 1_700_000_000_000_000

// maxEnded is how many ended grants a cluster remembers, as a real one does.
const maxEnded = 1 << 17

// All clusters share their tokens, because a test's database may outlive one. They start from the real
// time, which a bubble of testing/synctest does not have.
var (
	tokenStart = max(time.Now().UnixMicro()-isolatedOffset, 0)
	tokenCount atomic.Int64
)

func nextToken() uint64 { return uint64(tokenStart + tokenCount.Add(1)) }

// An issuer has the locking rules. No response is lost, so it needs no request ids.
type issuer struct {
	name   string
	isDown atomic.Bool

	mu         sync.Mutex
	locks      map[string]*lock  // only those that are held
	changed    chan struct{}     // closed at the next change of a holder; nil if no watch waits
	marks      map[string]uint64 // the guard register
	lastToken  uint64
	ended      map[uint64]pb.EndedHow // by token
	endedOrder []endedGrant           // the oldest first
	endCount   atomic.Uint64          // serves as the log index
}

type endedGrant struct {
	resource string
	token    uint64
}

var errUnavailable = status.Error(codes.Unavailable, "the test has made the cluster unavailable")

func newIssuer(name string) *issuer {
	return &issuer{name: name, locks: map[string]*lock{}, marks: map[string]uint64{}, ended: map[uint64]pb.EndedHow{}}
}

func (s *issuer) setAvailable(available bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isDown.Store(!available); available {
		return
	}
	for _, l := range s.locks {
		for _, waiter := range l.queue {
			close(waiter.dropped)
		}
		l.queue = nil
	}
}

type lock struct {
	grant      *grant
	queue      []*grant
	sharedLock string // the one that it is a part of, or empty
}

// A grant is held, or waits in a queue.
type grant struct {
	holder     string
	token      uint64
	ttl        time.Duration
	expiresAt  time.Time
	expiry     *time.Timer // nil for Occupy
	granted    chan struct{}
	dropped    chan struct{} // closed if an outage ends the wait
	lose       func()        // notifies the client of a revocation
	isFinished bool          // only its minimum hold is left
}

func (s *issuer) acquire(ctx context.Context, request *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	g := &grant{holder: request.Holder, ttl: millis(request.TtlMs), granted: make(chan struct{}), dropped: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	l, left := s.expire(request.Resource), &pb.Left{How: pb.LeftHow_LEFT_HOW_WAITED_OUT}
	switch {
	case s.isDown.Load():
		return nil, errUnavailable
	case s.isInSharedUse(request.Resource):
		return nil, sharedUseError(request.Resource)
	case s.isInPlainUse(sharedLockOf(request.Resource)):
		return nil, plainUseError(sharedLockOf(request.Resource))
	case l == nil || l.grant.holder == g.holder:
		s.replace(request.Resource, g, pb.EndedHow_ENDED_HOW_SUPERSEDED)
	case request.WaitMs == 0:
		return &pb.AcquireResponse{Outcome: &pb.AcquireResponse_Held{Held: &pb.Held{Holder: l.grant.holder}}}, nil
	case request.Attempt > 1:
		left.How = pb.LeftHow_LEFT_HOW_DETACHED // The client starts again, with the rest of its wait.
	default:
		l.queue = append(l.queue, g)
		s.mu.Unlock()
		select {
		case <-g.granted:
		case <-g.dropped:
			left.How = pb.LeftHow_LEFT_HOW_DETACHED
		case <-ctx.Done():
		case <-time.After(millis(request.WaitMs)):
		}
		s.mu.Lock()
		l.queue = slices.DeleteFunc(l.queue, func(other *grant) bool { return other == g })
	}
	if g.token != 0 {
		granted := &pb.Granted{Token: &pb.Token{Value: g.token}, LeaseMs: request.TtlMs}
		return &pb.AcquireResponse{Outcome: &pb.AcquireResponse_Granted{Granted: granted}}, nil
	}
	return &pb.AcquireResponse{Outcome: &pb.AcquireResponse_Left{Left: left}}, status.FromContextError(ctx.Err()).Err()
}

func (s *issuer) resume(request *pb.ResumeRequest) *pb.ResumeResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.find(request.Resource, request.Token); old == nil || old.holder != request.Holder {
		return &pb.ResumeResponse{Outcome: &pb.ResumeResponse_Refused{Refused: &pb.TicketRefused{How: s.ended[request.Token]}}}
	}
	g := &grant{holder: request.Holder, ttl: millis(request.TtlMs), granted: make(chan struct{})}
	s.replace(request.Resource, g, pb.EndedHow_ENDED_HOW_SUPERSEDED)
	granted := &pb.Granted{Token: &pb.Token{Value: g.token}, LeaseMs: request.TtlMs}
	return &pb.ResumeResponse{Outcome: &pb.ResumeResponse_Granted{Granted: granted}}
}

// replace ends the grant of a resource, and gives the lock to next, or else to the first waiter.
func (s *issuer) replace(resource string, next *grant, how pb.EndedHow) {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
	l := s.locks[resource]
	if l == nil {
		l = &lock{sharedLock: sharedLockOf(resource)}
	} else {
		s.end(resource, l.grant, how)
	}
	if next == nil && len(l.queue) > 0 {
		next, l.queue = l.queue[0], l.queue[1:]
	}
	if next == nil {
		delete(s.locks, resource)
		return
	}
	l.grant, s.locks[resource], next.token = next, l, nextToken()
	s.lastToken = next.token
	if next.ttl != 0 {
		s.extend(resource, next)
		close(next.granted)
	}
}

func (s *issuer) end(resource string, g *grant, how pb.EndedHow) {
	if g.expiry != nil {
		g.expiry.Stop()
	}
	s.ended[g.token] = how
	s.endCount.Add(1)
	if s.endedOrder = append(s.endedOrder, endedGrant{resource, g.token}); len(s.endedOrder) > maxEnded {
		delete(s.ended, s.endedOrder[0].token)
		s.endedOrder = s.endedOrder[1:]
	}
}

func (s *issuer) extend(resource string, g *grant) {
	if g.expiry != nil {
		g.expiry.Stop()
	}
	g.expiresAt = time.Now().Add(g.ttl)
	g.expiry = time.AfterFunc(g.ttl, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.expire(resource)
	})
}

// expire ends a grant whose time is over, and returns the lock if it is still held. Calls use it as
// well, so that their result does not depend on the order of two timers.
func (s *issuer) expire(resource string) *lock {
	if l := s.locks[resource]; l != nil && l.grant.expiry != nil && time.Until(l.grant.expiresAt) <= 0 {
		s.replace(resource, nil, pb.EndedHow_ENDED_HOW_EXPIRED)
	}
	return s.locks[resource]
}

// find returns the grant with this token, if it is live.
func (s *issuer) find(resource string, token uint64) *grant {
	if l := s.expire(resource); l != nil && l.grant.token == token {
		return l.grant
	}
	return nil
}

func (s *issuer) renew(request *pb.RenewRequest) *pb.RenewResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	result := &pb.RenewResponse{}
	for _, item := range request.Items {
		outcome := &pb.RenewOutcome{Outcome: &pb.RenewOutcome_Unknown{Unknown: &pb.Unknown{}}}
		if g := s.find(item.Resource, item.Token); g != nil && g.holder == item.Holder {
			if item.TtlMs != 0 {
				g.ttl = millis(item.TtlMs)
			}
			g.isFinished = g.isFinished || item.Finished
			s.extend(item.Resource, g)
			outcome.Outcome = &pb.RenewOutcome_Renewed{Renewed: &pb.Renewed{LeaseMs: uint64(g.ttl.Milliseconds())}}
		} else if how, found := s.ended[item.Token]; found {
			outcome.Outcome = &pb.RenewOutcome_Ended{Ended: &pb.Ended{How: how}}
		}
		result.Outcomes = append(result.Outcomes, outcome)
	}
	return result
}

func (s *issuer) release(request *pb.ReleaseRequest) *pb.ReleaseResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.find(request.Resource, request.Token); g != nil && g.holder == request.Holder {
		s.replace(request.Resource, nil, pb.EndedHow_ENDED_HOW_RELEASED)
	}
	if how, found := s.ended[request.Token]; !found {
		return &pb.ReleaseResponse{}
	} else if how != pb.EndedHow_ENDED_HOW_RELEASED {
		return &pb.ReleaseResponse{Outcome: &pb.ReleaseResponse_Ended{Ended: &pb.Ended{How: how}}}
	}
	return &pb.ReleaseResponse{Outcome: &pb.ReleaseResponse_Released{Released: &pb.Released{}}}
}

func (s *issuer) inspect(resource, holder string) *pb.InspectResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.expire(resource)
	if l == nil {
		return &pb.InspectResponse{}
	}
	remaining := 24 * time.Hour
	if l.grant.expiry != nil {
		remaining = max(time.Until(l.grant.expiresAt), 0)
	}
	held := &pb.Grant{Resource: resource, Holder: l.grant.holder, Token: &pb.Token{Value: l.grant.token}, RemainingMs: uint64(remaining.Milliseconds())}
	position := slices.IndexFunc(l.queue, func(w *grant) bool { return w.holder == holder }) + 1
	return &pb.InspectResponse{Grant: held, Queue: uint32(len(l.queue)), Position: uint32(position)}
}

// list returns one page. The token of the next page is the last resource of this one.
func (s *issuer) list(request *pb.ListRequest) *pb.ListResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	var resources []string
	for resource := range s.locks {
		if strings.HasPrefix(resource, request.Prefix) && resource > request.PageToken && s.expire(resource) != nil {
			resources = append(resources, resource)
		}
	}
	slices.Sort(resources)
	result := &pb.ListResponse{}
	if size := int(request.PageSize); len(resources) > size {
		resources, result.NextPageToken = resources[:size], resources[size-1]
	}
	for _, resource := range resources {
		g := s.locks[resource].grant
		result.Grants = append(result.Grants, &pb.Grant{Resource: resource, Holder: g.holder, Token: &pb.Token{Value: g.token}})
	}
	return result
}

func (s *issuer) admit(request *pb.AdmitRequest) *pb.AdmitResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	required := s.marks[request.Resource]
	if request.Once {
		required++
	}
	switch {
	case request.Issuer != s.name:
		return &pb.AdmitResponse{Outcome: &pb.AdmitResponse_Foreign{Foreign: &pb.ForeignToken{ExpectedIssuer: s.name}}}
	case request.Token < required:
		return &pb.AdmitResponse{Outcome: &pb.AdmitResponse_Stale{Stale: &pb.StaleToken{Required: required}}}
	case request.Token > s.lastToken:
		return &pb.AdmitResponse{Outcome: &pb.AdmitResponse_Ahead{Ahead: &pb.AheadToken{Advice: "use a token of this MemoryCluster"}}}
	}
	s.marks[request.Resource] = request.Token
	return &pb.AdmitResponse{Outcome: &pb.AdmitResponse_Admitted{Admitted: &pb.Admitted{}}}
}

var endEvents = map[pb.EndedHow]pb.WatchEventKind{
	pb.EndedHow_ENDED_HOW_RELEASED:   pb.WatchEventKind_WATCH_EVENT_KIND_RELEASED,
	pb.EndedHow_ENDED_HOW_EXPIRED:    pb.WatchEventKind_WATCH_EVENT_KIND_EXPIRED,
	pb.EndedHow_ENDED_HOW_REVOKED:    pb.WatchEventKind_WATCH_EVENT_KIND_REVOKED,
	pb.EndedHow_ENDED_HOW_SUPERSEDED: pb.WatchEventKind_WATCH_EVENT_KIND_SUPERSEDED,
}

// endedSince reports the grants below a prefix that have ended after an index, each followed by the
// current grant of its resource, if there is one. It also returns the current index.
func (s *issuer) endedSince(prefix string, after uint64) (events []*pb.WatchEvent, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	index = s.endCount.Load()
	for _, ended := range s.endedOrder[max(len(s.endedOrder)-int(index-after), 0):] {
		if !strings.HasPrefix(ended.resource, prefix) {
			continue
		}
		events = append(events, &pb.WatchEvent{Kind: endEvents[s.ended[ended.token]], Resource: ended.resource, Token: &pb.Token{Value: ended.token}})
		if l := s.locks[ended.resource]; l != nil {
			events = append(events, &pb.WatchEvent{Kind: pb.WatchEventKind_WATCH_EVENT_KIND_GRANTED, Resource: ended.resource, Token: &pb.Token{Value: l.grant.token}})
		}
	}
	return events, index
}

// nextChange returns a channel that is closed when any resource changes its holder.
func (s *issuer) nextChange() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

func (s *issuer) OnRevocation(resource string, token uint64, lose func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.find(resource, token); g != nil {
		g.lose = lose
	} else if s.ended[token] == pb.EndedHow_ENDED_HOW_REVOKED {
		lose()
	}
}

func (s *issuer) occupy(resource string) uint64 {
	g := &grant{holder: "occupied"}
	s.revokeFor(resource, g)
	return g.token
}

// revokeFor notifies the holder before another gets the lock.
func (s *issuer) revokeFor(resource string, next *grant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.locks[resource]; l != nil && l.grant.lose != nil {
		l.grant.lose()
	}
	s.replace(resource, next, pb.EndedHow_ENDED_HOW_REVOKED)
}

func millis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }

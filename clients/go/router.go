package fencepost

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// avoidFor is how long the router ignores hints to a node that has failed. Followers name a dead
// leader until the election, and a live one even if this client cannot reach it.
const avoidFor = 5 * time.Second

// outdatedRound is the first round of a call that includes the outdated endpoints, and their interval.
// A timeout at each machine that is gone would outlast a lease.
const outdatedRound = 4

// recent is the time of an event, if there was one.
type recent struct{ atomic.Pointer[time.Time] }

func (r *recent) mark() { r.Store(new(time.Now())) }

// markUnlessWithin succeeds for one caller in each interval.
func (r *recent) markUnlessWithin(interval time.Duration) bool {
	last := r.Load()
	return (last == nil || time.Since(*last) >= interval) && r.CompareAndSwap(last, new(time.Now()))
}

func (r *recent) within(duration time.Duration) bool {
	at := r.Load()
	return at != nil && time.Since(*at) < duration
}

// A router chooses the node for each attempt.
type router struct {
	endpoints   []*endpoint // those of the configuration
	members     *members
	connect     connectFunc
	singleCalls bool
	epoch       time.Time
	current     atomic.Pointer[node] // nil until a node has answered
	leader      atomic.Pointer[node] // nil unless the last of the answers has named one of the nodes
	answers     atomic.Uint64        // counts the responses that have chosen or confirmed current
	failedAt    recent               // the last failure, unless a node has answered since
	searching   atomic.Bool
	latency     latency

	// open ends after the last release, which may still need a lookup.
	open       context.Context
	disconnect context.CancelFunc
}

func (r *router) now() time.Duration { return time.Since(r.epoch) }

// nodes returns those that calls may use.
func (r *router) nodes() []*node {
	return slices.DeleteFunc(r.allNodes(), func(n *node) bool { return n.isLearned && !n.isApproved.Load() })
}

// allNodes lists IPv6 addresses last, so that the two addresses of a machine are not tried in a row.
func (r *router) allNodes() []*node {
	var v4, v6 []*node
	for _, e := range slices.Concat(r.endpoints, r.members.learnedEndpoints()) {
		for _, n := range e.known() {
			if strings.HasPrefix(n.address, "[") {
				v6 = append(v6, n)
			} else {
				v4 = append(v4, n)
			}
		}
	}
	return append(v4, v6...)
}

// answered stays at n, or moves to the leader that it named, unless the router has left from meanwhile.
func (r *router) answered(from, n *node, header *pb.ResponseHeader) {
	r.members.poll()
	leader, address := n, header.Leader.GetAddress()
	if !n.isAt(address) {
		leaders := slices.DeleteFunc(r.nodes(), func(other *node) bool { return !other.isAt(address) })
		if address != "" && len(leaders) == 0 {
			r.members.ask(n)
		}
		switch i := slices.IndexFunc(leaders, (*node).isPreferable); {
		case i >= 0:
			n, leader = leaders[i], leaders[i]
		case isFromLeader(header): // n is an alias of the leader, or a proxy.
		case len(leaders) > 0:
			leader = leaders[0]
		default:
			leader = nil
		}
	}
	r.leader.Store(leader)
	r.current.CompareAndSwap(from, n)
	r.answers.Add(1)
	r.failedAt.Store(nil)
	r.refresh(lookupAgeAfterSuccess)
}

// failed moves the calls away from n. Its results are those of [router.after].
func (r *router) failed(n *node, round int) (next *node, roundLength int) {
	n.failedAt.mark()
	next, successor, roundLength := r.after(n, round)
	r.current.CompareAndSwap(n, successor)
	return next, roundLength
}

// after returns the node that a call tries after n, the one for new calls, and the number of nodes that
// take turns in this round of the call. Rounds count from 1.
func (r *router) after(n *node, round int) (next, successor *node, roundLength int) {
	nodes := r.nodes()
	if len(nodes) == 0 {
		return n, n, 1
	}
	after := slices.Index(nodes, n) + 1
	nodes = slices.Concat(nodes[after:], nodes[:after])
	isUnusable := func(n *node) bool { return !n.isUsable() }
	turns := withoutUnlessAll(withoutUnlessAll(nodes, r.isOutdated), isUnusable)
	successor = turns[0]
	if round%outdatedRound == 0 {
		turns = withoutUnlessAll(nodes, isUnusable)
	}
	return turns[0], successor, len(turns)
}

func withoutUnlessAll(nodes []*node, isUnwanted func(*node) bool) []*node {
	if rest := slices.DeleteFunc(slices.Clone(nodes), isUnwanted); len(rest) > 0 {
		return rest
	}
	return nodes
}

func (r *router) isEndpoint(address string) bool {
	return slices.ContainsFunc(r.endpoints, func(e *endpoint) bool { return strings.EqualFold(e.address, address) })
}

func (r *router) isOutdated(n *node) bool {
	return slices.ContainsFunc(r.endpoints, func(e *endpoint) bool { return e.address == n.endpoint && e.isOutdated.Load() })
}

// mayBeReused reports whether n is outdated while another node is not. Any cluster may have taken over
// its address, and that is no conflict.
func (r *router) mayBeReused(n *node) bool {
	return r.isOutdated(n) && slices.ContainsFunc(r.nodes(), func(other *node) bool { return !r.isOutdated(other) })
}

// isCompleting reports whether any node has completed a call recently, and after a time.
func (r *router) isCompleting(after time.Duration) bool {
	return slices.ContainsFunc(r.nodes(), func(n *node) bool { return n.isCompleting(after) })
}

// suspect checks all connections that have been silent since a time. A NAT forgets them together,
// and a short lease cannot wait for a timeout at each.
func (r *router) suspect(since time.Duration, isUrgent bool) {
	isUrgent = isUrgent && !r.isCompleting(since) // The call can then use a connection that works.
	for _, n := range r.nodes() {
		n.suspect(since, isUrgent)
	}
}

// searchAll looks for new addresses and new members.
func (r *router) searchAll() {
	r.search()
	r.members.ask(nil)
}

// search repeats the lookups until a node answers, also during a long attempt at an old address.
func (r *router) search() {
	if r.failedAt.mark(); r.searching.Swap(true) {
		return
	}
	go func() {
		defer r.searching.Store(false)
		for ; r.isFailing() && r.open.Err() == nil; sleep(r.open, lookupAgeAfterFailure/4) {
			r.refresh(lookupAgeAfterFailure)
		}
	}()
}

func (r *router) isFailing() bool { return r.failedAt.within(maxAttemptTimeout) }

func (r *router) refresh(maxAge time.Duration) {
	for _, e := range r.endpoints {
		e.refresh(maxAge)
	}
	for _, e := range r.members.learnedEndpoints() {
		e.refresh(maxAge)
	}
}

// close does not wait for a connection that is stuck.
func (r *router) close() {
	r.disconnect()
	closed := make(chan struct{})
	go func() {
		var group sync.WaitGroup
		for _, n := range r.allNodes() {
			group.Go(n.close)
		}
		group.Wait()
		close(closed)
	}()
	await(context.Background(), closed, cancelGrace)
}

func (r *router) addresses() string {
	var addresses []string
	for _, e := range r.endpoints {
		addresses = append(addresses, e.address)
	}
	return strings.Join(addresses, ",")
}

// advice continues the message of an error that no node has explained.
func (r *router) advice() string {
	var problems string
	for _, e := range r.endpoints {
		problems += e.problem()
	}
	return problems + "; check that the cluster runs at " + r.addresses() + ", or set FENCEPOST_ENDPOINTS or Config.Endpoints"
}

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

const (
	// memberPollInterval is how often a client in use asks for the members without a cause.
	memberPollInterval = time.Minute
	// memberAskInterval is how often it asks at most.
	memberAskInterval = time.Second
	// memberCheckInterval is the shortest time between two checks of a learned endpoint.
	memberCheckInterval = 5 * time.Second
	// memberTimeout allows for a handshake on a slow link. No caller waits for it.
	memberTimeout = 5 * time.Second
	// outdatedGrace is the time in which an alias or a proxy can answer before the warning.
	outdatedGrace = time.Second
)

// members learns the addresses of the cluster's nodes, so that a client outlives the machines in its
// configuration. It begins only after an endpoint has answered as the member that advertises this very
// endpoint. Otherwise the client would bypass a proxy.
//
// It has no ticker: responses, failures, probes and the renewer drive it, so an idle client makes no
// calls. Like the router, it must not refer to the client, which could then never be collected.
type members struct {
	router *router
	lookup lookupFunc
	log    *logger
	isOff  bool

	isFollowing       atomic.Bool
	learned           atomic.Pointer[[]*endpoint] // replaced under mu, never changed
	askedAt, polledAt recent

	mu           sync.Mutex
	clusterID    string
	appliedIndex uint64      // of the last list
	addresses    []string    // of the last list
	warning      *time.Timer // nil unless the warning is due, or has been logged
}

func (m *members) learnedEndpoints() []*endpoint {
	if learned := m.learned.Load(); learned != nil {
		return *learned
	}
	return nil
}

// setCluster forgets all that was learned from another cluster.
func (m *members) setCluster(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clusterID != id {
		m.clusterID, m.appliedIndex, m.addresses = id, 0, nil
		for _, e := range m.router.endpoints {
			e.answeredAs = ""
			e.isOutdated.Store(false)
		}
		m.isFollowing.Store(false)
		m.learnLocked(nil)
		m.scheduleWarningLocked()
	}
}

func (m *members) isOwnCluster(header *pb.ResponseHeader) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return header.GetClusterId() == m.clusterID
}

// checkOrigin ends the use of a learned node that has answered for another cluster. That is no conflict,
// because the configuration does not name it.
func (m *members) checkOrigin(n *node, header *pb.ResponseHeader) error {
	if !n.isLearned || header.GetClusterId() == "" || m.isOwnCluster(header) {
		return nil
	}
	n.isApproved.Store(false)
	return errOtherCluster
}

// observe takes the members from the status of a node at an endpoint. The status may be nil.
func (m *members) observe(endpoint string, state *pb.StatusResponse) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isOff || len(state.GetMembers()) == 0 || m.clusterID == "" || state.Header.GetClusterId() != m.clusterID {
		return
	}
	var addresses []string
	var own string
	for _, member := range state.Members {
		if member.NodeId == state.Header.NodeId {
			own = member.ClientAddress
		}
		if parsed, err := parseEndpoints([]string{member.ClientAddress}, true); err == nil {
			addresses = append(addresses, parsed...)
		}
	}
	if strings.EqualFold(own, endpoint) && !m.isFollowing.Load() {
		m.polledAt.mark()
		m.isFollowing.Store(true)
	}
	isCurrent := m.isFollowing.Load() && state.AppliedIndex >= m.appliedIndex && state.Header.WhyNoPart == ""
	if isCurrent {
		m.appliedIndex, m.addresses = state.AppliedIndex, addresses
	}
	for _, e := range m.router.endpoints {
		if e.address == endpoint && (m.addresses == nil || m.isMemberLocked(own)) {
			e.answeredAs = own
		}
		e.isOutdated.Store(m.addresses != nil && !m.isMemberLocked(e.address) && !m.isMemberLocked(e.answeredAs))
	}
	if isCurrent {
		m.learnLocked(slices.DeleteFunc(slices.Clone(addresses), m.router.isEndpoint))
		m.checkLearned()
	}
	m.scheduleWarningLocked()
}

func (m *members) isMemberLocked(address string) bool {
	return slices.ContainsFunc(m.addresses, func(member string) bool { return strings.EqualFold(member, address) })
}

// scheduleWarningLocked starts the time until the one warning of outdated endpoints, or cancels it if its
// cause has passed.
func (m *members) scheduleWarningLocked() {
	hasOutdated := slices.ContainsFunc(m.router.endpoints, func(e *endpoint) bool { return e.isOutdated.Load() })
	if !hasOutdated || len(m.learnedEndpoints()) == 0 {
		if m.warning != nil && m.warning.Stop() {
			m.warning = nil
		}
		return
	}
	if m.warning != nil {
		return
	}
	for _, n := range m.router.nodes() {
		if m.router.isOutdated(n) {
			go m.status(n) // A proxy may lead to another member by now.
		}
	}
	m.warning = time.AfterFunc(outdatedGrace, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.router.open.Err() == nil {
			m.log.warn("the endpoints are outdated; update FENCEPOST_ENDPOINTS or Config.Endpoints, because a restart forgets the other members",
				"endpoints", m.router.addresses(), "members", strings.Join(m.addresses, ","))
		}
	})
}

// learnLocked makes these addresses the learned endpoints, and closes the others.
func (m *members) learnLocked(addresses []string) {
	old := m.learnedEndpoints()
	var learned []*endpoint
	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		if i := slices.IndexFunc(old, func(e *endpoint) bool { return e.address == address }); i >= 0 {
			learned = append(learned, old[i])
		} else {
			learned = append(learned, &endpoint{address: address, lookup: m.lookup, router: m.router, isLearned: true})
		}
	}
	m.learned.Store(&learned)
	for _, e := range old {
		if !slices.Contains(learned, e) {
			for _, n := range e.close() {
				m.router.failed(n, 1) // It may be the current node.
				go n.close()
			}
		}
	}
}

func needsCheck(n *node) bool { return !n.isApproved.Load() || n.hasFailed.Load() }

// checkLearned starts the checks that are due. Each address of a name needs one.
func (m *members) checkLearned() {
	for _, e := range m.learnedEndpoints() {
		nodes := e.known()
		if (len(nodes) == 0 || slices.ContainsFunc(nodes, needsCheck)) && e.checkedAt.markUnlessWithin(memberCheckInterval) {
			go e.resolve(memberTimeout, func(n *node) {
				if needsCheck(n) {
					go m.check(n)
				}
			})
		}
	}
}

// check approves a learned node if it answers for the cluster. Without an answer, nothing changes.
func (m *members) check(n *node) {
	n.hasFailed.Store(false)
	state, err := m.status(n)
	if err == nil && m.isOwnCluster(state.Header) {
		n.isApproved.Store(true)
		if current := m.router.current.Load(); current != nil && m.router.isOutdated(current) {
			m.router.current.CompareAndSwap(current, n)
		}
	} else if !isTemporaryStatus(err) && n.isApproved.Swap(false) {
		m.router.failed(n, 1)
	}
}

// status is [node.status], except that a timeout casts no doubt on the connections that calls use.
func (m *members) status(n *node) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(m.router.open, memberTimeout)
	defer cancel()
	conn, err := n.use(ctx, memberTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.done()
	state, err := conn.status(ctx)
	if err == nil {
		m.observe(n.endpoint, state)
	}
	return state, err
}

// doubt checks a learned node again after any error. Even a refusal may come from another cluster.
func (m *members) doubt(n *node) {
	if n.isLearned {
		n.hasFailed.Store(true)
		m.checkLearned()
	}
}

// poll asks for the members if that is due. The client calls it while it is in use.
func (m *members) poll() {
	if m.isFollowing.Load() && m.polledAt.markUnlessWithin(memberPollInterval) {
		m.ask(nil)
	}
}

// ask reads the members in the background from one node, or from all if that is nil.
func (m *members) ask(only *node) {
	if !m.isFollowing.Load() || !m.askedAt.markUnlessWithin(memberAskInterval) {
		return
	}
	go func() {
		for _, n := range m.router.nodes() {
			if only == nil || n == only {
				go m.status(n)
			}
		}
		m.checkLearned() // If all nodes have moved to new IP addresses, no list can arrive before this.
	}()
}

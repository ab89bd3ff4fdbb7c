package fencepost

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const (
	// surveyGrace is how long the other endpoints may take after the first has answered.
	surveyGrace = 200 * time.Millisecond
	// tokensPerTerm is how much each Raft term adds to the tokens.
	tokensPerTerm = 1 << 16
)

// knownCluster makes sure that a client uses one cluster. Otherwise two holders could get the same lock
// from different ones.
type knownCluster struct {
	router     *router
	pinned     string // the id in the configuration, if any
	onReplaced func()
	verifying  chan struct{} // a mutex whose wait can be cancelled
	conflict   conflict      // only with a pinned cluster

	mu                      sync.Mutex
	id, issuer              string // empty until the first verification
	appliedIndex, lastToken uint64
	verified                bool      // false again when another cluster answers
	disputed                bool      // without a pin, another cluster has answered the first survey, after the grace
	doubtedAt               time.Time // when another cluster ended the verification
}

func (c *knownCluster) askedAt() *pb.AskedAt {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &pb.AskedAt{ClusterId: c.id, AppliedIndex: c.appliedIndex}
}

func (c *knownCluster) issuerName() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.issuer
}

func (c *knownCluster) observeToken(token uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastToken = max(c.lastToken, token)
}

// accept records the response of a node. It fails unless the client may use it.
func (c *knownCluster) accept(n *node, header *pb.ResponseHeader) error {
	c.noteOrigin(n, header)
	if c.router.mayBeReused(n) && !c.router.members.isOwnCluster(header) {
		return errOtherCluster
	}
	if err := c.router.members.checkOrigin(n, header); err != nil {
		return err
	}
	return c.observe(header)
}

// askOrigin asks a node of another cluster in the background, so that later attempts can use it if it has returned.
func (c *knownCluster) askOrigin(n *node) {
	if !n.originAskedAt.markUnlessWithin(conflictCheckInterval) {
		return
	}
	go func() {
		if state, err := n.status(c.router.open, attemptTimeout, false); err == nil {
			_ = c.accept(n, state.Header) // Later attempts act on what it records.
		}
	}()
}

// observe records the header of a response. It fails unless the node belongs to the cluster.
func (c *knownCluster) observe(header *pb.ResponseHeader) error {
	if err := checkMember(header); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.id != header.ClusterId {
		if c.verified {
			c.verified, c.doubtedAt = false, time.Now()
		}
		return errOtherCluster
	}
	c.appliedIndex = max(c.appliedIndex, header.AppliedIndex)
	return nil
}

// noteOrigin records whether a node belongs to another cluster than the pinned one, and then replaces its connection.
func (c *knownCluster) noteOrigin(n *node, header *pb.ResponseHeader) {
	if id := header.GetClusterId(); id == c.pinned {
		n.foreignID.Store(nil)
	} else if c.pinned != "" && id != "" {
		n.foreignID.Store(new(id))
		// A corrected proxy or load balancer sends only new connections to the pinned cluster.
		if n.redialedAt.markUnlessWithin(conflictCheckInterval) {
			n.replaceConnection(false)
		}
	}
}

// adviceFor returns the end of an error about a node outside the pinned cluster, and otherwise "".
func (c *knownCluster) adviceFor(n *node) string {
	id := n.foreignID.Load()
	if id == nil {
		return ""
	}
	return "; cluster " + c.pinned + " is pinned, but " + *id + " has answered" +
		`; if the cluster was created again, see "Pinned applications" in docs/repairing-a-cluster.md`
}

func checkMember(header *pb.ResponseHeader) error {
	if header.GetClusterId() == "" {
		return status.Error(codes.Unavailable, cmp.Or(header.GetWhyNoPart(), "the node is not part of a cluster yet"))
	}
	return nil
}

func (c *knownCluster) state() (id string, verified, disputed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.id, c.verified, c.disputed
}

// verify succeeds if the client knows which cluster to use. It asks the endpoints before the first
// call, and after another cluster has answered.
func (c *knownCluster) verify(ctx context.Context, limit, timeout time.Duration) error {
	if _, verified, _ := c.state(); verified && c.conflict.err() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case c.verifying <- struct{}{}:
		defer func() { <-c.verifying }()
	case <-ctx.Done():
		return errNoAnswer
	}
	if err := c.conflict.check(ctx, c.askAgain); err != nil {
		return err
	}
	known, verified, disputed := c.state()
	if verified {
		return nil
	}
	answers := c.survey(timeout, known != "", nil) // Only a known cluster can have leases of this client.
	var members []answer
	defer func() { go c.drain(members, answers, known == "") }()

	var failures []error
	var grace <-chan time.Time
	for {
		select {
		case a, more := <-answers:
			switch {
			case !more && len(members) == 0:
				return surveyError(failures)
			case !more:
				return c.decide(members)
			case !disputed && a.node != nil && c.router.mayBeReused(a.node) && a.GetHeader().GetClusterId() != known:
				failures = append(failures, status.Errorf(codes.Unavailable, "%v is no longer a member%s", a.node, c.adviceFor(a.node)))
			case a.err != nil:
				failures = append(failures, a.err)
			case a.Header.ClusterId == known && !disputed:
				members = []answer{a}
				return c.decide(members) // The other cluster has taken over an address of this one.
			case a.Header.ClusterId == c.pinned && known == "":
				members = append(members, a)
				return c.decide(members) // No later answer can change the choice, and drain compares it.
			case a.Header.ClusterId != known && !c.isConfirmed(a.node):
				failures = append(failures, status.Errorf(codes.Unavailable, "%v belongs to another cluster, and DNS has not confirmed the address%s", a.node, c.adviceFor(a.node)))
			default:
				// A known cluster gets the whole timeout: if it is slow, it must not seem replaced.
				if members = append(members, a); known == "" && grace == nil {
					grace = time.After(surveyGrace)
				}
			}
		case <-grace:
			return c.decide(members)
		case <-ctx.Done():
			return errNoAnswer
		}
	}
}

// askAgain prolongs the conflict if one of its nodes still answers for another cluster, and returns the others.
func (c *knownCluster) askAgain(nodes []*node) []*node {
	recently := time.Now().Add(-lookupAgeAfterFailure)
	var foreign []answer
	for a := range c.survey(attemptTimeout, false, nodes) {
		if a.err == nil && a.Header.ClusterId != c.pinned {
			foreign = append(foreign, a)
		}
	}
	// The survey has waited for the lookups, so it is known by now whether an address still belongs to its endpoint.
	for _, a := range foreign {
		if a.node.isListedSince(recently) {
			c.noteConflict(a)
			nodes = slices.DeleteFunc(nodes, func(n *node) bool { return n == a.node })
		}
	}
	return nodes
}

// noteConflict begins a conflict if the answer is from another cluster than the pinned one.
func (c *knownCluster) noteConflict(a answer) {
	if c.pinned != "" && a.Header.ClusterId != c.pinned {
		c.conflict.add(a.node, c.differentClusters(a, c.pinned))
	}
}

func (c *knownCluster) differentClusters(a answer, id string) error {
	return status.Errorf(codes.FailedPrecondition, "different clusters: %v belongs to cluster %s, not to %s%s",
		a.node, a.Header.ClusterId, id, c.adviceFor(a.node))
}

// isConfirmed reports whether a node of another cluster counts. At an outdated address, it does not.
func (c *knownCluster) isConfirmed(n *node) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return n.isListedSince(c.doubtedAt)
}

var (
	errNoAnswer     = status.Error(codes.DeadlineExceeded, "the endpoints did not answer in time")
	errOtherCluster = status.Error(codes.Unavailable, "the node belongs to another cluster")
)

// An answer is the status of a member of any cluster, or an error.
type answer struct {
	*pb.StatusResponse
	node *node
	err  error
}

// survey asks only these nodes, or all if that is nil, and closes the channel after the last answer. It waits
// for running lookups, because they may lead to the known cluster.
func (c *knownCluster) survey(timeout time.Duration, isUrgent bool, only []*node) <-chan answer {
	answers := make(chan answer)
	var group sync.WaitGroup
	ask := func(n *node) {
		if only != nil && !slices.Contains(only, n) {
			return
		}
		state, err := n.status(c.router.open, timeout, isUrgent)
		c.noteOrigin(n, state.GetHeader())
		if err = cmp.Or(err, checkMember(state.GetHeader()), c.router.members.checkOrigin(n, state.GetHeader())); err != nil {
			err = annotate(n.String()+": ", err, c.adviceFor(n))
		}
		answers <- answer{state, n, err}
	}
	for _, n := range c.router.nodes() {
		if n.isLearned {
			group.Go(func() { ask(n) })
		}
	}
	for _, e := range c.router.endpoints {
		group.Go(func() {
			if !e.resolve(timeout, func(n *node) { group.Go(func() { ask(n) }) }) {
				answers <- answer{err: status.Errorf(codes.Unavailable, "%s has no address", e.address)}
			}
		})
	}
	go func() {
		group.Wait()
		close(answers)
	}()
	return answers
}

// drain reads the answers that came too late. In the first survey, they still reveal a second cluster.
// It also takes the members from all answers, which is possible only once the cluster is known.
func (c *knownCluster) drain(early []answer, answers <-chan answer, first bool) {
	for _, a := range early {
		c.router.members.observe(a.node.endpoint, a.StatusResponse)
	}
	for a := range answers {
		if a.err == nil {
			c.router.members.observe(a.node.endpoint, a.StatusResponse)
		}
		if first && a.err == nil {
			c.noteConflict(a)
		}
		c.mu.Lock()
		if first && a.err == nil && c.pinned == "" && c.id != "" && a.Header.ClusterId != c.id {
			c.verified, c.disputed = false, true
		}
		c.mu.Unlock()
	}
}

// surveyError chooses the failure that decides whether to retry. One misconfigured endpoint does
// not end the call while another may recover.
func surveyError(failures []error) error {
	for _, code := range []codes.Code{codes.Unauthenticated, codes.PermissionDenied, codes.DeadlineExceeded} {
		if i := slices.IndexFunc(failures, func(err error) bool { return status.Code(err) == code }); i >= 0 {
			return failures[i]
		}
	}
	for _, err := range failures {
		if isRetryable(err) && !isTLSFailure(err) {
			return err
		}
	}
	if isTLSFailure(failures[0]) {
		return status.Error(codes.Unauthenticated, status.Convert(failures[0]).Message())
	}
	return failures[0]
}

// decide completes the verification. It follows another cluster only if the known one no longer
// answers, the issuer is the same, and the new tokens are higher.
func (c *knownCluster) decide(members []answer) error {
	first := members[0].Header
	id := cmp.Or(c.pinned, first.ClusterId)
	// A client that has used its cluster needs no conflict: verify asks again, and any node of that cluster suffices.
	if known, _, _ := c.state(); known == "" {
		for _, m := range members {
			c.noteConflict(m)
		}
	}
	var tokensAbove uint64
	for _, m := range members {
		if m.Header.ClusterId != id {
			return c.differentClusters(m, id)
		}
		if m.Floor != 0 || m.LastToken != 0 {
			tokensAbove = max(tokensAbove, m.Floor+m.Term*tokensPerTerm)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.id != "" && c.id != id {
		if tokensAbove == 0 {
			return status.Error(codes.Unavailable, "the cluster is new, and issues no tokens yet")
		}
		if first.Issuer != c.issuer || tokensAbove <= c.lastToken {
			return status.Errorf(codes.FailedPrecondition, "cluster %s cannot replace cluster %s: it has another issuer or lower tokens", id, c.id)
		}
		c.appliedIndex, c.lastToken = 0, tokensAbove
		c.onReplaced()
	}
	for _, m := range members {
		c.appliedIndex, c.lastToken = max(c.appliedIndex, m.Header.AppliedIndex), max(c.lastToken, m.LastToken)
	}
	c.router.members.setCluster(id)
	c.router.answered(c.router.current.Load(), members[0].node, first)
	c.id, c.issuer, c.verified, c.disputed = id, first.Issuer, true, false
	return nil
}

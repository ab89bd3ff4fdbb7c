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

// cluster makes sure that a client uses one cluster. Otherwise two holders could get the same lock
// from different ones.
type cluster struct {
	router     *router
	pinned     bool // the id comes from the configuration
	onReplaced func()
	verifying  chan struct{} // a mutex whose wait can be cancelled

	mu                      sync.Mutex
	id, issuer              string
	appliedIndex, lastToken uint64
	verified                bool  // false again when another cluster answers
	mismatch                error // another cluster has answered; final once verified
}

func (c *cluster) askedAt() *pb.AskedAt {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &pb.AskedAt{ClusterId: c.id, AppliedIndex: c.appliedIndex}
}

func (c *cluster) observeToken(token uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastToken = max(c.lastToken, token)
}

// observe records the header of a response. It fails unless the node belongs to the cluster.
func (c *cluster) observe(n *node, header *pb.ResponseHeader) error {
	if header.GetClusterId() == "" {
		return status.Error(codes.Unavailable, cmp.Or(header.GetWhyNoPart(), "the node is not part of a cluster yet"))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.id = cmp.Or(c.id, header.ClusterId); c.id != header.ClusterId {
		if c.mismatch == nil {
			c.verified = false
			c.mismatch = status.Errorf(codes.FailedPrecondition,
				"different clusters: %s belongs to cluster %s, and this client to %s", n.address, header.ClusterId, c.id)
		}
		return status.Error(codes.Unavailable, "the node belongs to another cluster")
	}
	c.issuer, c.appliedIndex = header.Issuer, max(c.appliedIndex, header.AppliedIndex)
	return nil
}

func (c *cluster) verdict() (verified bool, mismatch error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verified, c.mismatch
}

// verify succeeds if the endpoints belong to one cluster. It asks them before the first call, and
// after another cluster has answered.
func (c *cluster) verify(ctx context.Context, deadline time.Time, timeout time.Duration) error {
	if verified, mismatch := c.verdict(); verified {
		return mismatch
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	select {
	case c.verifying <- struct{}{}:
		defer func() { <-c.verifying }()
	case <-ctx.Done():
		return errNoAnswer
	}
	if verified, mismatch := c.verdict(); verified {
		return mismatch
	}
	states, err := c.survey(ctx, timeout)
	if err != nil {
		return err
	}
	return c.decide(states)
}

var errNoAnswer = status.Error(codes.DeadlineExceeded, "the endpoints did not answer in time")

// survey returns the status of the endpoints that belong to any cluster: at least one.
func (c *cluster) survey(ctx context.Context, timeout time.Duration) ([]*pb.StatusResponse, error) {
	type answer struct {
		node  *node
		state *pb.StatusResponse
		err   error
	}
	answers := make(chan answer, len(c.router.nodes))
	for _, n := range c.router.nodes {
		go func() {
			state, err := n.status(timeout)
			if err == nil {
				err = c.observe(n, state.Header) // Also notices another cluster after the grace.
			}
			if err == nil {
				c.observeToken(state.LastToken)
			} else {
				err = n.annotate(err)
			}
			answers <- answer{n, state, err}
		}()
	}
	var states []*pb.StatusResponse
	var failures []error
	var grace <-chan time.Time
	for range c.router.nodes {
		select {
		case a := <-answers:
			if a.state.GetHeader().GetClusterId() != "" {
				states = append(states, a.state)
			} else {
				failures = append(failures, a.err)
			}
			// Only the known cluster starts the grace: if it is slow, it must not seem replaced.
			if a.err == nil && grace == nil {
				grace = time.After(surveyGrace)
				c.router.answered(a.node, a.state.Header.Leader.GetAddress())
			}
		case <-grace:
			return states, nil
		case <-ctx.Done():
			return nil, errNoAnswer
		}
	}
	if len(states) == 0 {
		return nil, surveyError(failures)
	}
	return states, nil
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
func (c *cluster) decide(states []*pb.StatusResponse) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	successor := states[0].Header
	replaced := !c.pinned && successor.ClusterId != c.id
	var tokensAbove uint64
	for _, state := range states {
		replaced = replaced && state.Header.ClusterId == successor.ClusterId && state.Header.Issuer == c.issuer
		if state.Floor != 0 || state.LastToken != 0 {
			tokensAbove = max(tokensAbove, state.Floor+state.Term*tokensPerTerm)
		}
	}
	if replaced && tokensAbove == 0 {
		return status.Error(codes.Unavailable, "the cluster is new, and issues no tokens yet")
	}
	if replaced && tokensAbove > c.lastToken {
		c.id, c.appliedIndex, c.lastToken, c.mismatch = successor.ClusterId, successor.AppliedIndex, tokensAbove, nil
		c.onReplaced()
	}
	c.verified = true
	return c.mismatch
}

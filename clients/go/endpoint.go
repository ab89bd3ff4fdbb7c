package fencepost

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// How old the last lookup of a name may be.
const (
	lookupAgeAfterFailure = time.Second
	lookupAgeAfterSuccess = 10 * time.Second
)

// A lookupFunc is [net.Resolver.LookupHost].
type lookupFunc func(ctx context.Context, host string) ([]string, error)

// An endpoint has a node for each address of its host. It looks them up in the background, so slow
// or failing DNS delays no call to a known address. gRPC's resolver would keep addresses for 30 s,
// and stay at one that has stopped answering.
type endpoint struct {
	address string // host:port
	lookup  lookupFunc
	router  *router

	isLearned bool // it is not in the configuration
	checkedAt recent

	isOutdated atomic.Bool // it is in the configuration, but leads to no member
	answeredAs string      // the address of the member that last answered here; under the mutex of members

	mu      sync.Mutex
	nodes   []*node // replaced, never changed
	started time.Time
	running chan struct{} // nil between lookups
	failure error         // of the last lookup
	closed  bool
}

// refresh starts a lookup unless the last one is recent or still runs.
func (e *endpoint) refresh(maxAge time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.running == nil && time.Since(e.started) >= maxAge {
		e.started, e.running = time.Now(), make(chan struct{})
		go e.update()
	}
}

func (e *endpoint) update() {
	host, port, _ := net.SplitHostPort(e.address) // The configuration is validated.
	ips, err := e.lookup(e.router.open, host)

	e.mu.Lock()
	defer e.mu.Unlock()
	close(e.running)
	if e.running, e.failure = nil, err; err != nil || e.closed || e.router.open.Err() != nil {
		return
	}
	var addresses []string
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip, port))
	}
	var nodes []*node
	for _, n := range e.nodes {
		// The answer may be out of date, so it does not end the use of a node that works.
		if slices.Contains(addresses, n.address) || (e.router.current.Load() == n && !e.router.isFailing()) {
			nodes = append(nodes, n)
		} else {
			go n.close()
		}
	}
	for _, address := range addresses {
		i := slices.IndexFunc(nodes, func(n *node) bool { return n.address == address })
		if i < 0 {
			n, err := newNode(e.router, e.address, address)
			if err != nil {
				e.failure = err
				continue
			}
			n.isLearned = e.isLearned
			i, nodes = len(nodes), append(nodes, n)
		}
		nodes[i].listedAt.Store(new(e.started))
	}
	e.nodes = nodes
}

// close returns the nodes, which the caller must close.
func (e *endpoint) close() []*node {
	e.mu.Lock()
	defer e.mu.Unlock()
	nodes := e.nodes
	e.nodes, e.closed = nil, true
	return nodes
}

func (e *endpoint) known() []*node {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.nodes
}

// resolve passes each known node to found, and then those that a lookup adds within the timeout.
// It reports whether there were any.
func (e *endpoint) resolve(timeout time.Duration, found func(*node)) bool {
	e.refresh(lookupAgeAfterFailure)
	e.mu.Lock()
	before, running := e.nodes, e.running
	e.mu.Unlock()
	for _, n := range before {
		found(n)
	}
	if running != nil {
		select {
		case <-running:
		case <-time.After(timeout):
		}
	}
	after := e.known()
	for _, n := range after {
		if !slices.Contains(before, n) {
			found(n)
		}
	}
	return len(before)+len(after) > 0
}

// problem describes a lookup that has failed or is slow, and is otherwise empty.
func (e *endpoint) problem() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.failure != nil:
		return fmt.Sprintf("; the DNS lookup for %s failed: %v", e.address, e.failure)
	case e.running != nil && time.Since(e.started) >= urgentTimeout:
		return fmt.Sprintf("; the DNS lookup for %s has no answer yet", e.address)
	}
	return ""
}

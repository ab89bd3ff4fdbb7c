package fencepost

import (
	"slices"
	"sync"
	"time"
)

// avoidFor is how long the router ignores hints to a node that has failed. Followers name a dead
// leader until the election, and a live one even if this client cannot reach it.
const avoidFor = 5 * time.Second

// A router chooses the node for each attempt.
type router struct {
	nodes []*node

	mu       sync.Mutex
	current  *node
	failedAt map[*node]time.Time
}

func (r *router) preferred() *node {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current
}

// answered stays at n, or moves to the leader that it named.
func (r *router) answered(n *node, leader string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current = n
	for _, other := range r.nodes {
		if other != n && other.address == leader && time.Since(r.failedAt[other]) > avoidFor {
			r.current = other
		}
	}
}

// failed returns the node to try after n.
func (r *router) failed(n *node) *node {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failedAt[n] = time.Now()
	next := r.nodes[(slices.Index(r.nodes, n)+1)%len(r.nodes)]
	if r.current == n {
		r.current = next
	}
	return next
}

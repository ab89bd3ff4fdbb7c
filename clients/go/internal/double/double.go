// Package double lets fenceposttest make clients, without a public constructor in fencepost.
package double

import "google.golang.org/grpc"

// A Cluster answers the calls of a client in memory.
type Cluster interface {
	grpc.ClientConnInterface
	// OnRevocation calls lose when the grant is revoked, or immediately if it already was.
	OnRevocation(resource string, token uint64, lose func())
}

// NewClient takes a fencepost.Config, and returns a *fencepost.Client. That package sets it.
var NewClient func(config any, cluster Cluster) (any, error)

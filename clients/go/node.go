package fencepost

import (
	"context"
	"maps"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const probeInterval = 500 * time.Millisecond

// A node is the channel to one address of an endpoint.
type node struct {
	pb.IssuerClient
	pb.ClusterClient
	endpoint, address string
	conn              *grpc.ClientConn
	listedAt          atomic.Pointer[time.Time] // the start of the last lookup that returned the address
	failedAt          recent

	mu      sync.Mutex
	waiters map[*waiter]struct{} // nil while no probe is scheduled or running
}

// A waiter is an open call that waits in a queue.
type waiter struct {
	probeTimeout time.Duration
	cancel       context.CancelCauseFunc
}

func newNode(endpoint, address string, options []grpc.DialOption) (*node, error) {
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(address), append([]grpc.DialOption{
		grpc.WithAuthority(endpoint), // the name that TLS verifies
		grpc.WithDisableRetry(),
		grpc.WithNoProxy(),
		grpc.WithUserAgent("fencepost-go/" + Version),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           grpcbackoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: 800 * time.Millisecond},
			MinConnectTimeout: 10 * time.Second,
		}),
		// Too slow for a failover, but it replaces a connection that a firewall has dropped.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
		// With dynamic windows, gRPC sends a ping after nearly every response.
		grpc.WithStaticStreamWindowSize(1 << 20),
		grpc.WithStaticConnWindowSize(1 << 20),
	}, options...)...)
	if err != nil {
		return nil, err
	}
	return &node{IssuerClient: pb.NewIssuerClient(conn), ClusterClient: pb.NewClusterClient(conn), endpoint: endpoint, address: address, conn: conn}, nil
}

func (n *node) close() {
	_ = n.conn.Close() // Fails only if it is closed already.
}

func (n *node) String() string {
	if n.address == n.endpoint {
		return n.address
	}
	return n.endpoint + " (" + n.address + ")"
}

func (n *node) isAt(address string) bool { return address == n.endpoint || address == n.address }

// isListedSince reports whether the address is known to belong to the endpoint at that time or later.
func (n *node) isListedSince(at time.Time) bool {
	return n.address == n.endpoint || !n.listedAt.Load().Before(at)
}

// isUsable reports whether the node is connected or has not been tried. gRPC keeps connecting to the others.
func (n *node) isUsable() bool {
	state := n.conn.GetState()
	return state == connectivity.Ready || state == connectivity.Idle
}

func (n *node) status(timeout time.Duration) (*pb.StatusResponse, error) {
	// Several calls share the result, so none may cancel it. Closing the channel does.
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return n.Status(ctx, &pb.StatusRequest{})
}

// sendProbed sends a call that stays open, and fails it if the node stops answering. Otherwise a
// frozen node would cost the waiter its position.
func (n *node) sendProbed(ctx context.Context, probeTimeout time.Duration, send sendFunc) (response, error) {
	probed, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := &waiter{probeTimeout, cancel}
	n.mu.Lock()
	if n.waiters == nil {
		n.waiters = map[*waiter]struct{}{}
		time.AfterFunc(probeInterval, n.probe)
	}
	n.waiters[w] = struct{}{}
	n.mu.Unlock()

	result, err := send(probed, n)

	n.mu.Lock()
	delete(n.waiters, w)
	n.mu.Unlock()
	if err != nil && probed.Err() != nil && ctx.Err() == nil {
		err = context.Cause(probed)
	}
	return result, err
}

// probe checks the node once for all its waiters, and repeats as long as there are any.
func (n *node) probe() {
	n.mu.Lock()
	waiters := maps.Clone(n.waiters)
	if len(waiters) == 0 {
		n.waiters = nil
		n.mu.Unlock()
		return
	}
	n.mu.Unlock()
	defer time.AfterFunc(probeInterval, n.probe)

	var timeout time.Duration
	for w := range waiters {
		timeout = max(timeout, w.probeTimeout)
	}
	state, err := n.status(timeout)
	switch {
	case err == nil && state.InTouch:
		return
	case err == nil:
		err = status.Error(codes.Unavailable, "the node has no contact with its cluster")
	case status.Code(err) != codes.DeadlineExceeded:
		err = status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	for w := range waiters {
		w.cancel(err)
	}
}

// annotate adds text around the message of a status, and keeps its code and details.
func annotate(before string, err error, after string) error {
	failure := status.Convert(err).Proto()
	failure.Message = before + failure.Message + after
	return status.ErrorProto(failure)
}

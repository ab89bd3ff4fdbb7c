// Package fencepost acquires distributed locks with fencing tokens from a fencepost cluster.
//
// [Client.Hold] runs a function while it holds a lock. A process can be paused at any line and lose
// the lock, so send [Lease.Token] with each write, and check it with
// [fencepost.invalid/fencepost/guard].
package fencepost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/internal/name"
)

// Version is the release of this module.
const Version = "0.1.2"

// A Client acquires locks from one cluster. It is safe for concurrent use; a program needs one.
type Client struct {
	timeout      time.Duration
	holderPrefix string
	now          clock
	router       *router
	cluster      *cluster
	renewer      *renewer
	warnedAt     recent

	mu      sync.Mutex      // orders the start of an operation and Close
	open    context.Context // ends with Close
	close   context.CancelFunc
	pending sync.WaitGroup // operations that still need the connections
}

// New returns a client, which connects at its first call. It fails with an [InvalidError].
func New(config Config) (*Client, error) {
	return newClient(config, systemClock(), net.DefaultResolver.LookupHost)
}

// FromEnv returns a client with the settings of [ConfigFromEnv].
func FromEnv() (*Client, error) {
	config, err := ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return New(config)
}

func newClient(config Config, now clock, lookup lookupFunc, options ...grpc.DialOption) (*Client, error) {
	if err := config.normalize(); err != nil {
		return nil, err
	}
	credentials, err := config.credentials()
	if err != nil {
		return nil, err
	}
	c := &Client{
		timeout:      config.Timeout,
		holderPrefix: fmt.Sprintf("%.*s:", maxHolderPrefix, config.Holder),
		now:          now,
		router:       &router{},
	}
	c.open, c.close = context.WithCancel(context.Background())
	c.renewer = &renewer{client: c, leases: map[*Lease]bool{}, wakeAt: never, wake: make(chan struct{}, 1)}
	c.cluster = &cluster{
		router:     c.router,
		pinned:     config.ClusterID,
		onReplaced: func() { c.renewer.loseAll(errors.New("the cluster was replaced by a new one")) },
		verifying:  make(chan struct{}, 1),
	}
	c.router.open, c.router.disconnect = context.WithCancel(context.Background())
	for _, address := range config.Endpoints {
		e := &endpoint{address: address, lookup: lookup, options: append(credentials, options...), router: c.router}
		c.router.endpoints = append(c.router.endpoints, e)
	}
	go c.renewer.run()
	return c, nil
}

// Close leaves all queues, releases all locks, and closes the connections. Running work loses its
// lock, and Close does not wait for it to return.
//
// Close may be called repeatedly and from any goroutine. It returns nil: a lease that cannot be
// released expires.
func (c *Client) Close() error {
	c.mu.Lock()
	c.close()
	c.mu.Unlock()
	for _, lease := range c.renewer.loseAll(ErrClosed) {
		go lease.release()
	}
	c.pending.Wait()
	c.router.close()
	return nil
}

// operate runs an operation that Close cancels and waits for.
func (c *Client) operate(ctx context.Context, operation func(context.Context) error) error {
	c.mu.Lock()
	if c.open.Err() != nil {
		c.mu.Unlock()
		return ErrClosed
	}
	c.pending.Add(1)
	c.mu.Unlock()
	defer c.pending.Done()

	// The caller's values stay behind: gRPC would send metadata that is meant for other services.
	inner, cancel := context.WithCancel(c.open)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	err := ctx.Err()
	if err == nil {
		err = operation(inner)
	}
	if errors.Is(err, context.Canceled) {
		return cmp.Or(ctx.Err(), ErrClosed)
	}
	return err
}

// LockState is the result of [Client.Inspect].
type LockState struct {
	// Token is 0 if the lock is free.
	Token int64
	// Holder is empty if the lock is free.
	Holder string
	// Remaining is the approximate time until the lease expires without a renewal.
	Remaining time.Duration
	// Waiters is the length of the queue.
	Waiters int
}

// Inspect returns who holds a resource. The result may be out of date when the caller uses it.
func (c *Client) Inspect(ctx context.Context, resource string) (state LockState, err error) {
	if err := checkResource(resource); err != nil {
		return state, err
	}
	err = c.operate(ctx, func(ctx context.Context) (err error) {
		state, err = c.inspect(ctx, resource, time.Now().Add(c.timeout))
		return err
	})
	return state, err
}

func (c *Client) inspect(ctx context.Context, resource string, deadline time.Time) (LockState, error) {
	result, err := c.call(ctx, callOptions{method: "Inspect", deadline: deadline}, func(ctx context.Context, n *node) (response, error) {
		return n.Inspect(ctx, &pb.InspectRequest{Resource: resource})
	})
	if err != nil {
		return LockState{}, err
	}
	state := result.(*pb.InspectResponse)
	token := state.Grant.GetToken().GetValue()
	c.cluster.observeToken(token)
	return LockState{
		Token:     int64(token),
		Holder:    state.Grant.GetHolder(),
		Remaining: fromMillis(state.Grant.GetRemainingMs()),
		Waiters:   int(state.Queue),
	}, nil
}

func checkResource(resource string) error {
	if err := name.Check(resource, name.MaxResource); err != nil {
		return invalid("resource", "%v", err)
	}
	return nil
}

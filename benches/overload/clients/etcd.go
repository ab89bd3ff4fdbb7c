package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

type etcdClient struct {
	*clientv3.Client
	mu     sync.Mutex
	shared *concurrency.Session
	// turns has a chan struct{} with room for one hold for each name. etcd cannot tell the holds of one session apart.
	turns sync.Map
}

// tlsFromEnv reads the files that the variables of fencepost name.
func tlsFromEnv() *tls.Config {
	files := transport.TLSInfo{
		CertFile:      os.Getenv("FENCEPOST_CERT"),
		KeyFile:       os.Getenv("FENCEPOST_KEY"),
		TrustedCAFile: os.Getenv("FENCEPOST_CA"),
	}
	return must(files.ClientConfig())
}

func connectEtcd() *etcdClient {
	endpoints := strings.Split(os.Getenv("FENCEPOST_ENDPOINTS"), ",")
	c := must(clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: tlsFromEnv(), Logger: zap.NewNop()}))
	return &etcdClient{Client: c}
}

// session is shared by all short locks, so that each takes two calls, as with fencepost. A new one replaces it if it expires.
func (c *etcdClient) session() (session *concurrency.Session, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shared == nil || c.shared.Ctx().Err() != nil {
		c.shared, err = concurrency.NewSession(c.Client)
	}
	return c.shared, err
}

func inTime(call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return call(ctx)
}

func (c *etcdClient) keep(name string, ttl time.Duration, lost func()) error {
	session, err := concurrency.NewSession(c.Client, concurrency.WithTTL(int(ttl.Seconds())))
	if err == nil {
		err = inTime(concurrency.NewMutex(session, name).TryLock)
	}
	if err == nil {
		go func() {
			<-session.Done()
			lost()
		}()
	}
	return err
}

func (c *etcdClient) cycle(name string, acquired func()) error {
	session, err := c.session()
	if err != nil {
		return err
	}
	mutex := concurrency.NewMutex(session, name)
	if err := inTime(mutex.TryLock); err != nil {
		return err
	}
	acquired()
	return inTime(mutex.Unlock)
}

// hold has the deadlines of fencepost: a call may take the wait and callTimeout, unless the request's deadline is earlier.
func (c *etcdClient) hold(r request, answered func(error)) {
	deadline := r.deadline
	if deadline.IsZero() {
		deadline = time.Now().Add(r.wait + callTimeout)
	}
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	answered = once(answered)
	// After a failed wait, Lock cleans up before it returns, which takes any time.
	defer context.AfterFunc(ctx, func() { answered(ctx.Err()) })()

	stored, _ := c.turns.LoadOrStore(r.resource, make(chan struct{}, 1))
	turn := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		answered(ctx.Err())
		return
	}
	session, err := c.session()
	if err != nil {
		answered(err)
		return
	}
	mutex := concurrency.NewMutex(session, r.resource)
	lock := mutex.Lock
	if r.wait == 0 {
		lock = mutex.TryLock
	}
	answered(lock(ctx))
	// Unlike Unlock, this also frees a lock whose reply came too late. If it fails, the next hold of this client frees the lock.
	_ = inTime(func(ctx context.Context) error {
		_, err := c.Delete(ctx, fmt.Sprintf("%s/%x", r.resource, session.Lease()))
		return err
	})
}

// once passes on only the first result.
func once(answered func(error)) func(error) {
	var first sync.Once
	return func(err error) { first.Do(func() { answered(err) }) }
}

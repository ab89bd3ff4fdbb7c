package main

import (
	"context"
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
	// session is shared by all short locks, so that each takes two calls, as with fencepost.
	session func() (*concurrency.Session, error)
}

func connectEtcd() client {
	files := transport.TLSInfo{
		CertFile:      os.Getenv("FENCEPOST_CERT"),
		KeyFile:       os.Getenv("FENCEPOST_KEY"),
		TrustedCAFile: os.Getenv("FENCEPOST_CA"),
	}
	endpoints := strings.Split(os.Getenv("FENCEPOST_ENDPOINTS"), ",")
	c := must(clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: must(files.ClientConfig()), Logger: zap.NewNop()}))
	return etcdClient{c, sync.OnceValues(func() (*concurrency.Session, error) { return concurrency.NewSession(c) })}
}

func inTime(call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return call(ctx)
}

func (c etcdClient) keep(name string, ttl time.Duration, lost func()) error {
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

func (c etcdClient) cycle(name string, acquired func()) error {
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

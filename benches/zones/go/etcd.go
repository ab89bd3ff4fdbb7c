package main

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// An etcdHolder keeps its session for all its locks, so a free lock takes one call.
type etcdHolder struct {
	session *concurrency.Session
	locks   int
}

func connectEtcd(endpoints []string, r request) (holder, error) {
	if r.Slots > 0 {
		return nil, errors.New("etcd has no semaphore")
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client)
	return etcdHolder{session, r.Locks}, err
}

// hold takes one mutex after the other, because etcd has no recipe that waits for several.
func (h etcdHolder) hold(ctx context.Context, resource, side string, work func()) (err error) {
	if side != "" {
		return errors.New("this program has no shared lock for etcd")
	}
	for _, name := range lockNames(resource, h.locks) {
		mutex := concurrency.NewMutex(h.session, name)
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, mutex.Unlock(ctx)) }()
	}
	work()
	return nil
}

// holdWithToken needs a free lock. The token is the revision that created the holder's key.
func (h etcdHolder) holdWithToken(ctx context.Context, resource string, work func(int64) error) error {
	mutex := concurrency.NewMutex(h.session, resource)
	if err := mutex.TryLock(ctx); err != nil {
		return err
	}
	return errors.Join(work(mutex.Header().Revision), mutex.Unlock(ctx))
}

// readToken finds the holder as a mutex does: its key is the oldest one under the lock's prefix.
func (h etcdHolder) readToken(ctx context.Context, resource string) (int64, error) {
	response, err := h.session.Client().Get(ctx, resource+"/", clientv3.WithFirstCreate()...)
	if err != nil || len(response.Kvs) == 0 {
		return 0, err
	}
	return response.Kvs[0].CreateRevision, nil
}

func (h etcdHolder) Close() error {
	return errors.Join(h.session.Close(), h.session.Client().Close())
}

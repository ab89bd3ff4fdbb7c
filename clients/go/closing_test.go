package fencepost_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/fencepost"
)

func TestCloseRenewsAndWaitsForRunningWork(t *testing.T) {
	eachKind(t, func(m memory, resource string, hold func(func(context.Context) error, ...fencepost.Option) error) {
		go hold(func(ctx context.Context) error {
			<-ctx.Done()
			m.want(errors.Is(context.Cause(ctx), fencepost.ErrClosed), context.Cause(ctx))
			time.Sleep(5 * time.Second)
			m.wantHeld(resource, true)
			return nil
		}, fencepost.WithTTL(time.Second))
		synctest.Wait()
		start := time.Now()
		m.Close()
		m.want(time.Since(start) == 5*time.Second, time.Since(start))
		m.wantHeld(resource, false)
	})
}

func TestLockOfWorkThatOutlastsCloseExpires(t *testing.T) {
	inMemory(t, func(m memory) {
		handle, _ := m.Lock(m.Context(), "r", fencepost.WithTTL(3*time.Second))
		start := time.Now()
		m.Close()
		m.want(time.Since(start) == 10*time.Second, time.Since(start))
		m.want(errors.Is(handle.Unlock(m.Context()), fencepost.ErrClosed))
		m.wantHeld("r", true)
		time.Sleep(3 * time.Second)
		m.wantHeld("r", false)
	})
}

func TestCloseDoesNotWaitForRevokedWorkAfterItsDeadline(t *testing.T) {
	inMemory(t, func(m memory) {
		m.Lock(m.Context(), "r", fencepost.WithTTL(time.Second))
		m.cluster.Revoke("r")
		time.Sleep(time.Second)
		start := time.Now()
		m.Close()
		m.want(time.Since(start) == 0, time.Since(start))
	})
}

func TestCloseInNestedWorkWaitsOnlyForOtherWork(t *testing.T) {
	inMemory(t, func(m memory) {
		other, _ := m.Lock(m.Context(), "other")
		time.AfterFunc(2*time.Second, func() { other.Unlock(m.Context()) })
		start := time.Now()
		m.Hold(m.Context(), "outer", func(ctx context.Context, _ *fencepost.Lease) error {
			return m.Hold(ctx, "inner", func(context.Context, *fencepost.Lease) error {
				m.Close()
				m.Close()
				m.want(time.Since(start) == 2*time.Second, time.Since(start))
				time.Sleep(5 * time.Second)
				m.wantHeld("inner", true)
				return nil
			}, fencepost.WithTTL(time.Second))
		})
		m.wantHeld("inner", false)
		m.wantHeld("outer", false)
	})
}

func TestTwoHoldsThatCloseDoNotWaitForEachOther(t *testing.T) {
	inMemory(t, func(m memory) {
		var group sync.WaitGroup
		start := time.Now()
		for _, resource := range []string{"a", "b"} {
			group.Go(func() {
				m.Hold(m.Context(), resource, func(context.Context, *fencepost.Lease) error {
					time.Sleep(time.Second)
					return m.Close()
				})
			})
		}
		group.Wait()
		m.want(time.Since(start) == time.Second, time.Since(start))
		m.wantHeld("a", false)
		m.wantHeld("b", false)
	})
}

func TestCloseInWorkThatHasLostItsLockWaitsForOtherWork(t *testing.T) {
	inMemory(t, func(m memory) {
		go m.Hold(m.Context(), "other", func(context.Context, *fencepost.Lease) error {
			time.Sleep(2 * time.Second)
			return nil
		})
		synctest.Wait()
		start := time.Now()
		m.Hold(m.Context(), "lost", func(ctx context.Context, _ *fencepost.Lease) error {
			m.cluster.Revoke("lost")
			<-ctx.Done()
			return m.Close()
		})
		m.want(time.Since(start) == 2*time.Second, time.Since(start))
		m.wantHeld("other", false)
	})
}

func TestCloseInWorkOfAnotherClientWaitsForAHandle(t *testing.T) {
	inMemory(t, func(m memory) {
		handle, _ := m.Lock(m.Context(), "r")
		time.AfterFunc(2*time.Second, func() { handle.Unlock(m.Context()) })
		start := time.Now()
		m.cluster.Client().Hold(m.Context(), "outer", func(context.Context, *fencepost.Lease) error { return m.Close() })
		m.want(time.Since(start) == 2*time.Second, time.Since(start))
	})
}

package fenceposttest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

func holdSide(ctx context.Context, client *fencepost.Client, isExclusive bool, work func()) error {
	wait := fencepost.WithWait(time.Minute)
	if isExclusive {
		return client.HoldExclusive(ctx, "s", func(context.Context, *fencepost.ExclusiveLease) error { work(); return nil }, wait)
	}
	return client.HoldShared(ctx, "s", func(context.Context, *fencepost.Lease) error { work(); return nil }, wait)
}

func TestSidesOfASharedLockTakeTurnsWithoutPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		start, began := time.Now(), make([]float64, 6)
		var group sync.WaitGroup
		for i, isExclusive := range []bool{false, false, true, true, false, false} {
			group.Go(func() {
				if err := holdSide(t.Context(), cluster.Client(), isExclusive, func() {
					began[i] = time.Since(start).Seconds()
					time.Sleep(time.Second)
				}); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		if group.Wait(); !slices.Equal(began, []float64{0, 0, 1, 3, 2, 2}) {
			t.Errorf("the work began after %v s", began)
		}
	})
}

func TestMoreSharedCallersThanSlotsAllFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		client := cluster.Client()
		cluster.Occupy("s/exclusive")
		var group sync.WaitGroup
		for range 300 {
			group.Go(func() {
				if err := holdSide(t.Context(), client, false, func() { time.Sleep(time.Second) }); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		cluster.Revoke("s/exclusive")
		group.Wait()
	})
}

func TestOccupyAndRevokeActOnTheResourcesOfASharedLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		hold := func() error { return holdSide(t.Context(), cluster.Client(), true, func() { t.Error("the work ran") }) }
		cluster.Occupy("s/shared/7")
		if err := hold(); !strings.Contains(fmt.Sprint(err), `"s" is held by "occupied"`) {
			t.Errorf("got %v behind a shared holder", err)
		}
		time.AfterFunc(time.Second, func() { cluster.Revoke("s/exclusive") })
		if err := hold(); !errors.Is(err, fencepost.ErrLost) {
			t.Errorf("got %v after a revocation", err)
		}
	})
}

func TestPlainRequestIsRefusedOnlyBesideASharedLock(t *testing.T) {
	for _, c := range []struct {
		held, requested string
		isRefused       bool
	}{
		{"s/exclusive", "s", true},
		{"s/shared/255", "s", true},
		{"s/shared/256", "s", false},
		{"s/shared/01", "s", false},
		{"s/exclusive/x", "s", false},
		{"s/exclusive/exclusive", "s/exclusive", false},
		{"s", "s/shared/256", false},
	} {
		cluster := fenceposttest.NewIsolatedCluster()
		lead := func() error {
			return cluster.Client().Lead(t.Context(), c.requested, func(context.Context, *fencepost.Lease) error { return nil })
		}
		cluster.Occupy(c.held)
		err := lead()
		if (err != nil) != c.isRefused || err != nil && (fencepost.IsTemporary(err) || !strings.Contains(err.Error(), "is in use as a shared lock")) {
			t.Errorf("%s beside %s got %v", c.requested, c.held, err)
		}
		cluster.Revoke(c.held)
		if err := cmp.Or(lead(), cluster.Close()); err != nil {
			t.Errorf("%s alone got %v", c.requested, err)
		}
	}
}

func TestSharedLockWaitsOnlyForTheWorkOfAPlainLock(t *testing.T) {
	for _, isExclusive := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cluster := fenceposttest.NewIsolatedCluster()
			defer cluster.Close()
			start := time.Now()
			go cluster.Client().Hold(t.Context(), "s", func(context.Context, *fencepost.Lease) error {
				time.Sleep(100 * time.Second)
				return nil
			}, fencepost.WithAtLeast(time.Hour))
			synctest.Wait()
			err := holdSide(t.Context(), cluster.Client(), isExclusive, func() { t.Error("the work ran") })
			if !fencepost.IsTemporary(err) || errors.Is(err, fencepost.ErrNotAcquired) || !strings.Contains(err.Error(), "plain lock") {
				t.Errorf("got %v during the work", err)
			}
			err = holdSide(t.Context(), cluster.Client(), isExclusive, func() {})
			if took := time.Since(start); err != nil || took < 100*time.Second || took > 101*time.Second {
				t.Errorf("got %v after %v", err, took)
			}
		})
	}
}

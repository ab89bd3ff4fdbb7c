package fenceposttest_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

func TestWaitersGetTheLockInOrderUnlessTheyLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		last := cluster.Occupy("r")
		var order []int
		var group sync.WaitGroup
		for i, wait := range []time.Duration{time.Hour, time.Second, time.Hour, time.Hour} {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			group.Go(func() {
				cluster.Client().Hold(ctx, "r", func(_ context.Context, lease *fencepost.Lease) error {
					time.Sleep(time.Minute)
					if lease.Token() > last && lease.Check() == nil {
						order, last = append(order, i), lease.Token()
					}
					return nil
				}, fencepost.WithWait(wait))
			})
			if synctest.Wait(); i == 2 {
				cancel()
			}
		}
		time.Sleep(time.Minute)
		cluster.Revoke("r")
		group.Wait()
		if !slices.Equal(order, []int{0, 3}) {
			t.Errorf("the order is %v", order)
		}
	})
}

func TestListReadsPagesInByteOrder(t *testing.T) {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	cluster.Occupy("q")
	var want, got []fencepost.LiveGrant
	for i := range 1200 {
		resource := fmt.Sprintf("p/%04d", i)
		want = append(want, fencepost.LiveGrant{Resource: resource, Holder: "occupied", Token: cluster.Occupy(resource)})
	}
	for grant, err := range cluster.Client().List(t.Context(), "p/") {
		if err != nil {
			t.Fatal(err)
		}
		cluster.Revoke("p/0099") // The first page has it already.
		cluster.Revoke("p/0100")
		got = append(got, grant)
	}
	if want = slices.Delete(want, 100, 101); !slices.Equal(got, want) {
		t.Errorf("got %d grants, which differ from the expected %d", len(got), len(want))
	}
}

func TestOccupyTakesTheLockFromItsHolder(t *testing.T) {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	client := cluster.Client()
	handle, _ := client.Lock(t.Context(), "r")
	token := cluster.Occupy("r")
	if handle.Check() == nil || handle.Unlock(t.Context()) == nil {
		t.Error("the lease is not lost")
	}
	if state, err := client.Inspect(t.Context(), "r"); state.Token != token || token <= handle.Token() {
		t.Errorf("got %v and %v, want the token %d", state, err, token)
	}
}

func TestTokensAreLowAndIncreaseAcrossClustersAndBubbles(t *testing.T) {
	var heard []int64
	first := fenceposttest.NewIsolatedCluster().Occupy("r")
	if age := time.Since(time.UnixMicro(first + 1.7e15)); age.Abs() > time.Hour {
		t.Errorf("the token is %v from its start", age)
	}
	synctest.Test(t, func(t *testing.T) {
		client, _ := fenceposttest.NewIsolatedCluster().NewClient(fencepost.Config{Listener: func(e fencepost.Event) { heard = append(heard, e.Token) }})
		handle, _ := client.Lock(t.Context(), "r")
		handle.Unlock(t.Context())
		client.Close()
		if handle.Issuer() != "memory" || !slices.Equal(heard, []int64{first + 1, first + 1}) {
			t.Errorf("got the issuer %s, and the tokens %v after %d", handle.Issuer(), heard, first)
		}
	})
}

func TestFirstWaiterGetsAFreedSlotImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, start := fenceposttest.NewIsolatedCluster(), time.Now()
		defer cluster.Close()
		cluster.Occupy("s/slots/0")
		const freedAt = 1234 * time.Millisecond
		time.AfterFunc(freedAt, func() { cluster.Revoke("s/slots/0") })
		err := cluster.Client().HoldSlot(t.Context(), "s", 1, func(context.Context, *fencepost.Lease) error { return nil }, fencepost.WithWait(time.Minute))
		if err != nil || time.Since(start) != freedAt {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestPinnedClusterOfTheEnvironmentIsIgnored(t *testing.T) {
	t.Setenv("FENCEPOST_CLUSTER_ID", "0123456789abcdef0123456789abcdef")
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	handle, err := cluster.Client().Lock(t.Context(), "r")
	if err != nil {
		t.Fatal(err)
	}
	handle.Unlock(t.Context())
}

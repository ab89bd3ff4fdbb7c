package fenceposttest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

func TestOutageEndsLeasesAndShortWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var events []string
		cluster := fenceposttest.NewIsolatedCluster()
		client, _ := cluster.NewClient(fencepost.Config{Timeout: time.Second, Listener: func(e fencepost.Event) {
			events = append(events, fmt.Sprintf("%s/%s", e.Kind, e.Reason))
		}})
		first, _ := client.Lock(t.Context(), "r")
		nextHolder, stop := iter.Pull2(client.Holders(t.Context(), "r"))
		defer stop()
		nextHolder()
		time.AfterFunc(time.Second, func() { cluster.SetAvailable(false) })
		time.AfterFunc(time.Minute, func() { cluster.SetAvailable(true) })
		if _, err := client.Lock(t.Context(), "r", fencepost.WithWait(2*time.Second)); status.Code(err) != codes.Unavailable {
			t.Errorf("the short wait got %v", err)
		}
		second, err := client.Lock(t.Context(), "r", fencepost.WithWait(time.Hour))
		if err != nil || !errors.Is(context.Cause(first.Context()), fencepost.ErrLost) {
			t.Fatal(err, first.Check())
		}
		time.Sleep(time.Second)
		if holder, err, _ := nextHolder(); holder.Token != second.Token() {
			t.Errorf("the watch got %v, %v", holder, err)
		}
		cluster.Close()
		if got := fmt.Sprint(slices.Compact(events)); got != "[acquired/ not_acquired/unavailable renewal_failed/ lost/ acquired/ lost/]" {
			t.Error(got)
		}
	})
}

func TestOutageGivesNoAdviceOnAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		cluster.SetAvailable(false)
		_, err := cluster.Client().Lock(t.Context(), "r")
		if err == nil || strings.Contains(err.Error(), "FENCEPOST_ENDPOINTS") {
			t.Errorf("got %v", err)
		}
	})
}

func TestWaitKeepsItsEndThroughAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, start := fenceposttest.NewIsolatedCluster(), time.Now()
		defer cluster.Close()
		cluster.Occupy("r")
		time.AfterFunc(time.Second, func() { cluster.SetAvailable(false) })
		time.AfterFunc(time.Minute, func() { cluster.SetAvailable(true) })
		_, err := cluster.Client().Lock(t.Context(), "r", fencepost.WithWait(2*time.Minute))
		if !errors.Is(err, fencepost.ErrNotAcquired) || time.Since(start).Round(time.Second) != 2*time.Minute {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

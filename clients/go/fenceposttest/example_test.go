package fenceposttest_test

import (
	"context"
	"errors"
	"fmt"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

func ExampleMemoryCluster() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	client := cluster.Client()
	work := func(ctx context.Context, lease *fencepost.Lease) error {
		cluster.Revoke("reports")
		return lease.Check()
	}

	cluster.Occupy("reports")
	fmt.Println(errors.Is(client.Hold(context.Background(), "reports", work), fencepost.ErrNotAcquired))
	cluster.Revoke("reports")
	fmt.Println(errors.Is(client.Hold(context.Background(), "reports", work), fencepost.ErrLost))
	// Output:
	// true
	// true
}

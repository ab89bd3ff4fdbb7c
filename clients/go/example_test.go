package fencepost_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

func ExampleClient_Resume() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, sender, worker := context.Background(), cluster.Client(), cluster.Client()

	var ticket string
	err := sender.Hold(ctx, "datasets/7", func(ctx context.Context, lease *fencepost.Lease) (err error) {
		ticket, err = lease.Detach(ctx, 10*time.Minute)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}

	for range 2 { // A task queue may deliver the ticket twice.
		err := worker.Resume(ctx, ticket, func(_ context.Context, lease *fencepost.Lease) error {
			fmt.Println("rebuilding", lease.Resource())
			return nil
		})
		var refusal *fencepost.TicketRefusedError
		if errors.As(err, &refusal) {
			fmt.Println("refused:", refusal.Reason)
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// rebuilding datasets/7
	// refused: used
}

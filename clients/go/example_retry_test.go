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

type Task struct{ Resource, Ticket string }

// After an error, queue the task again with its current Ticket.
func (t *Task) Run(ctx context.Context, client *fencepost.Client, work func(context.Context, *fencepost.Lease) error) error {
	attempt := func(held context.Context, lease *fencepost.Lease) error {
		err := work(held, lease)
		if err != nil { // The old ticket is used, so keep the lock under a new one.
			if ticket, err := lease.Detach(ctx, 10*time.Minute); err == nil {
				t.Ticket = ticket
			}
		}
		return err
	}
	err := client.Resume(ctx, t.Ticket, attempt)
	if errors.Is(err, fencepost.ErrTicketRefused) {
		return client.Hold(ctx, t.Resource, attempt, fencepost.WithWait(time.Minute))
	}
	return err
}

// A task keeps its lock from the sender until its retry has succeeded.
func ExampleClient_Resume_retry() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	task := Task{Resource: "datasets/7"}
	err := client.Hold(ctx, task.Resource, func(ctx context.Context, lease *fencepost.Lease) (err error) {
		task.Ticket, err = lease.Detach(ctx, 10*time.Minute)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(task.Run(ctx, client, func(context.Context, *fencepost.Lease) error { return errors.New("the database is down") }))
	fmt.Println("still locked:", client.RenewTicket(ctx, task.Ticket) == nil)
	fmt.Println(task.Run(ctx, client, func(context.Context, *fencepost.Lease) error { return nil }))
	// Output:
	// the database is down
	// still locked: true
	// <nil>
}

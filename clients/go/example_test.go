package fencepost_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
)

// The examples use a cluster in memory. A program gets its client from [fencepost.FromEnv].
func ExampleClient_Hold() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	err := client.Hold(ctx, "reports", func(ctx context.Context, lease *fencepost.Lease) error {
		fmt.Println("holding", lease.Resource())
		return nil
	}, fencepost.WithTTL(time.Minute), fencepost.WithWait(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	// Output: holding reports
}

func ExampleClient_Lock() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	lock, err := client.Lock(ctx, "reports")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("while locked:", lock.Context().Err()) // Pass this context to your work.
	if err := lock.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("afterwards:", lock.Context().Err())
	// Output:
	// while locked: <nil>
	// afterwards: context canceled
}

func ExampleClient_Inspect() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()
	token := cluster.Occupy("reports")

	state, err := client.Inspect(ctx, "reports")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(state.Token == token, state.Waiters)
	// Output: true 0
}

func ExampleClient_List() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()
	cluster.Occupy("workers/b")
	cluster.Occupy("workers/a")
	cluster.Occupy("reports")

	for grant, err := range client.List(ctx, "workers/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(grant.Resource) // It also has the Holder and the Token.
	}
	// Output:
	// workers/a
	// workers/b
}

// Each call is one term. To stay a candidate, call it again after a loss.
func ExampleClient_Lead() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	for term := range 2 { // A service loops until it shuts down.
		err := client.Lead(ctx, "scheduler", func(ctx context.Context, lease *fencepost.Lease) error {
			fmt.Println("leading in term", term) // Send lease.Token() with each write.
			cluster.Revoke("scheduler")          // An operator ends the term.
			<-ctx.Done()
			return ctx.Err()
		})
		if !errors.Is(err, fencepost.ErrLost) {
			log.Fatal(err)
		}
	}
	// Output:
	// leading in term 0
	// leading in term 1
}

func ExampleClient_Holders() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()
	cluster.Occupy("scheduler")

	for leader, err := range client.Holders(ctx, "scheduler") {
		if err != nil {
			log.Fatal(err)
		}
		if leader.Token == 0 {
			fmt.Println("no leader")
			break
		}
		fmt.Println("a leader") // Its name is leader.Holder.
		cluster.Revoke("scheduler")
	}
	// Output:
	// a leader
	// no leader
}

func ExampleClient_HoldSlot() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()
	cluster.Occupy("exports/slots/0") // Another process has one of the two slots.

	err := client.HoldSlot(ctx, "exports", 2, func(ctx context.Context, lease *fencepost.Lease) error {
		fmt.Println("holding", lease.Resource())
		return nil
	}, fencepost.WithWait(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	// Output: holding exports/slots/1
}

func ExampleClient_HoldAll() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	err := client.HoldAll(ctx, []string{"accounts/7", "accounts/3"}, func(ctx context.Context, group *fencepost.Group) error {
		for _, lease := range group.Leases() { // Each has its own token. guard.Fenced takes the whole group.
			fmt.Println("holding", lease.Resource())
		}
		return nil
	}, fencepost.WithWait(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// holding accounts/3
	// holding accounts/7
}

// Uploads run together, and the collector runs alone. Both pass their lease to guard.Fenced.
func ExampleClient_HoldShared() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, uploader, collector := context.Background(), cluster.Client(), cluster.Client()
	collect := func(ctx context.Context, lease *fencepost.ExclusiveLease) error {
		fmt.Println("collecting in", lease.Name())
		return nil
	}

	err := uploader.HoldShared(ctx, "catalog", func(ctx context.Context, lease *fencepost.Lease) error {
		err := collector.HoldExclusive(ctx, "catalog", collect)
		fmt.Println("busy during an upload:", errors.Is(err, fencepost.ErrNotAcquired))
		return nil
	}, fencepost.WithWait(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	if err := collector.HoldExclusive(ctx, "catalog", collect, fencepost.WithWait(time.Minute)); err != nil {
		log.Fatal(err)
	}
	// Output:
	// busy during an upload: true
	// collecting in catalog
}

// A refusal does not mean that the work is done. The README shows the whole worker, which then falls back to Hold.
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
		if refusal, ok := errors.AsType[*fencepost.TicketRefusedError](err); ok {
			fmt.Println("refused:", refusal.Reason)
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// rebuilding datasets/7
	// refused: used
}

func ExampleClient_ReleaseTicket() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	err := client.Hold(ctx, "datasets/7", func(ctx context.Context, lease *fencepost.Lease) error {
		ticket, err := lease.Detach(ctx, 10*time.Minute)
		if err != nil {
			return err
		}
		released, err := client.ReleaseTicket(ctx, ticket) // The task could not be queued.
		fmt.Println("released:", released)
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: released: true
}

func ExampleClient_TicketOf() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, sender, other := context.Background(), cluster.Client(), cluster.Client()

	err := sender.Hold(ctx, "datasets/7", func(ctx context.Context, lease *fencepost.Lease) error {
		_, err := lease.Detach(ctx, 10*time.Minute)
		return err
	}, fencepost.WithOwner("job-42"))
	if err != nil {
		log.Fatal(err)
	}

	ticket, err := other.TicketOf(ctx, "datasets/7", "job-42")
	if err != nil || ticket == "" {
		log.Fatal("found no lock of the job: ", err)
	}
	fmt.Println(other.RenewTicket(ctx, ticket))
	fmt.Println(other.ReleaseTicket(ctx, ticket))
	fmt.Println(other.RenewTicket(ctx, ticket))
	// Output:
	// <nil>
	// true <nil>
	// fencepost: ticket refused: "datasets/7" (released); this does not mean that the work is done
}

func ExampleWithAtLeast() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	for range 2 { // The second scheduler starts after the job has ended.
		err := client.Hold(ctx, "jobs/report", func(ctx context.Context, lease *fencepost.Lease) error {
			// An error would release the lock, so that a retry could run.
			fmt.Println("running")
			return nil
		}, fencepost.WithAtLeast(5*time.Minute))
		if errors.Is(err, fencepost.ErrNotAcquired) {
			fmt.Println("skipped")
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// running
	// skipped
}

func ExampleWithAtMost() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	err := client.Hold(ctx, "jobs/import", func(ctx context.Context, lease *fencepost.Lease) error {
		// After each step, set the time that the next one may take.
		if err := lease.MoveAtMost(10 * time.Millisecond); err != nil {
			return err
		}
		<-ctx.Done() // This step is stuck.
		return ctx.Err()
	}, fencepost.WithAtMost(time.Hour))
	fmt.Println("lost:", errors.Is(err, fencepost.ErrLost))
	// Output: lost: true
}

func ExampleLease_RunningOut() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	err := client.Hold(ctx, "mailings", func(ctx context.Context, lease *fencepost.Lease) error {
		runningOut, err := lease.RunningOut(10 * time.Second) // the longest time for one e-mail
		if err != nil {
			return err
		}
		for _, name := range []string{"Ada", "Ben"} {
			select {
			case <-runningOut:
				return errors.New("too little time is left")
			default:
				fmt.Println("writing to", name)
				cluster.Revoke("mailings")
			}
		}
		return nil
	})
	if lost, ok := errors.AsType[*fencepost.LostError](err); ok {
		fmt.Println("lost:", lost.Reason)
	}
	// Output:
	// writing to Ada
	// lost: revoked
}

func ExampleWithTimeout() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()
	cluster.SetAvailable(false)
	defer cluster.SetAvailable(true)

	_, err := client.Lock(ctx, "reports", fencepost.WithTimeout(100*time.Millisecond))
	var failure *fencepost.CallError
	fmt.Println("failed:", errors.As(err, &failure))
	// Output: failed: true
}

func ExampleClient_Admit() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()
	ctx, client := context.Background(), cluster.Client()

	var leases []*fencepost.Lease
	for range 2 {
		err := client.Hold(ctx, "printer", func(ctx context.Context, lease *fencepost.Lease) error {
			leases = append(leases, lease)
			return client.Admit(ctx, lease) // Use the printer only if this returns nil.
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	var stale *guard.StaleError
	fmt.Println("the first holder is stale:", errors.As(client.Admit(ctx, leases[0]), &stale))
	// Output: the first holder is stale: true
}

func ExampleEvent() {
	cluster := fenceposttest.NewIsolatedCluster()
	defer cluster.Close()

	events := make(chan fencepost.Event, 16)
	client, err := cluster.NewClient(fencepost.Config{Listener: func(event fencepost.Event) { events <- event }})
	if err != nil {
		log.Fatal(err)
	}
	err = client.Hold(context.Background(), "reports", func(context.Context, *fencepost.Lease) error { return nil })
	if err != nil {
		log.Fatal(err)
	}
	event := <-events
	fmt.Println(event.Kind, event.Resource)
	// Output: acquired reports
}

// Runs the holders of fencepost or etcd: `zones-load fencepost|etcd ENDPOINTS`. ../load.py and
// ../reads.py describe the requests and the answers.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const shared, exclusive = "shared", "exclusive"

type request struct {
	// The resource of each holder, and its side if that is a shared lock.
	Resources  []string
	Sides      []string
	Slots      int
	Locks      int
	TTLMs      float64 `json:"ttl_ms"`
	PauseMs    float64 `json:"pause_ms"`
	WorkMs     float64 `json:"work_ms"`
	DurationMs float64 `json:"duration_ms"`

	ExclusivePauseMs float64 `json:"exclusive_pause_ms"`

	// If this is not 0, so many clients read the state of the first resource.
	Readers int
}

type hold struct {
	Resource  string  `json:"resource"`
	Requested float64 `json:"requested"`
	Granted   float64 `json:"granted"`
	Finished  float64 `json:"finished"`
	Side      string  `json:"side"`
}

// A holder is a client with its own connections.
type holder interface {
	hold(ctx context.Context, resource, side string, work func()) error
	// holdWithToken runs work under one lock, and passes it the token of that lock.
	holdWithToken(ctx context.Context, resource string, work func(token int64) error) error
	// readToken returns the token of a lock's holder, or 0 if it is free. The read is linearizable.
	readToken(ctx context.Context, resource string) (int64, error)
	io.Closer
}

type connector func(endpoints []string, r request) (holder, error)

var systems = map[string]connector{"fencepost": connectFencepost, "etcd": connectEtcd}

func main() {
	if len(os.Args) != 3 || systems[os.Args[1]] == nil {
		log.Fatal("usage: zones-load fencepost|etcd ENDPOINTS")
	}
	connect, endpoints := systems[os.Args[1]], strings.Split(os.Args[2], ",")
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var r request
		if err := input.Decode(&r); err != nil {
			log.Fatal(err)
		}
		answer, err := run(connect, endpoints, r)
		if err != nil {
			log.Fatal(err)
		}
		if err := json.NewEncoder(os.Stdout).Encode(answer); err != nil {
			log.Fatal(err)
		}
	}
}

func run(connect connector, endpoints []string, r request) (any, error) {
	if r.Readers > 0 {
		return runReads(connect, endpoints, r)
	}
	return runHolds(connect, endpoints, r)
}

func runHolds(connect connector, endpoints []string, r request) ([]hold, error) {
	ctx, count := context.Background(), len(r.Resources)
	holders, holds := make([]holder, count), make([][]hold, count)
	err := inParallel(count, func(i int) (err error) {
		if holders[i], err = connect(endpoints, r); err != nil {
			return err
		}
		return holders[i].hold(ctx, fmt.Sprint(r.Resources[i], "-first-", i), r.Sides[i], func() {})
	})
	if err != nil {
		return nil, err
	}
	start := time.Now()
	err = inParallel(count, func(i int) (err error) {
		holds[i], err = repeat(ctx, holders[i], r.Resources[i], r.Sides[i], r, start)
		return errors.Join(err, holders[i].Close())
	})
	return slices.Concat(holds...), err
}

func repeat(ctx context.Context, h holder, resource, side string, r request, start time.Time) ([]hold, error) {
	now := func() float64 { return time.Since(start).Seconds() * 1000 }
	var holds []hold
	for len(holds) == 0 || now() < r.DurationMs {
		sleepAbout(r.PauseMs)
		if side == exclusive {
			sleepAbout(r.ExclusivePauseMs)
		}
		times := hold{Resource: resource, Side: side, Requested: now()}
		err := h.hold(ctx, resource, side, func() {
			times.Granted = now()
			sleepAbout(r.WorkMs)
			times.Finished = now()
		})
		if err != nil {
			return nil, err
		}
		holds = append(holds, times)
	}
	return holds, nil
}

// lockNames returns the locks of one hold.
func lockNames(resource string, count int) []string {
	names := []string{resource}
	for i := 1; i < count; i++ {
		names = append(names, fmt.Sprint(resource, "-", i))
	}
	return names
}

func inParallel(count int, task func(int) error) error {
	var group sync.WaitGroup
	errs := make([]error, count)
	for i := range count {
		group.Go(func() { errs[i] = task(i) })
	}
	group.Wait()
	return errors.Join(errs...)
}

func sleepAbout(ms float64) {
	time.Sleep(duration(ms * (0.5 + rand.Float64())))
}

func duration(ms float64) time.Duration {
	return time.Duration(ms * float64(time.Millisecond))
}

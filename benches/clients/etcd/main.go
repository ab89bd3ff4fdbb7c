// This driver measures etcd's concurrency.Mutex with the "cycle" command of the client drivers.
// ETCD_ENDPOINTS has the nodes, as host:port,host:port.
//
// All holders share one client. Each has a session, which is created before the timing starts, so a
// cycle is two calls, as with fencepost.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

type command struct {
	Op, ID, Prefix string
	Holders        int
	DurationMs     int64 `json:"duration_ms"`
}

// preferLeader sends all calls to the leader, as the clients of fencepost do. By default, etcd's
// client uses the nodes in turn, and followers add a hop.
func preferLeader(ctx context.Context, client *clientv3.Client, endpoints []string) error {
	for _, endpoint := range endpoints {
		status, err := client.Status(ctx, endpoint)
		if err != nil {
			return fmt.Errorf("%s: %w", endpoint, err)
		}
		if status.Leader == status.Header.MemberId {
			client.SetEndpoints(endpoint)
			break
		}
	}
	return nil
}

func cycle(client *clientv3.Client, endpoints []string, c command) (int64, time.Duration, error) {
	if c.Op != "cycle" {
		return 0, 0, fmt.Errorf("unknown op %q", c.Op)
	}
	duration := time.Duration(c.DurationMs) * time.Millisecond
	ctx, cancel := context.WithTimeout(context.Background(), duration+time.Minute)
	defer cancel()
	if err := preferLeader(ctx, client, endpoints); err != nil {
		return 0, 0, err
	}
	mutexes := make([]*concurrency.Mutex, c.Holders)
	for i := range mutexes {
		session, err := concurrency.NewSession(client, concurrency.WithContext(ctx))
		if err != nil {
			return 0, 0, err
		}
		defer session.Close()
		mutexes[i] = concurrency.NewMutex(session, c.Prefix+strconv.Itoa(i))
	}

	var count atomic.Int64
	var group sync.WaitGroup
	errs := make([]error, c.Holders)
	start := time.Now()
	for i, mutex := range mutexes {
		group.Go(func() {
			for errs[i] == nil && time.Since(start) < duration {
				if errs[i] = mutex.Lock(ctx); errs[i] == nil {
					count.Add(1)
					errs[i] = mutex.Unlock(ctx)
				}
			}
		})
	}
	group.Wait()
	return count.Load(), time.Since(start), cmp.Or(errs...)
}

func emit(event map[string]any) {
	if err := json.NewEncoder(os.Stdout).Encode(event); err != nil {
		log.Fatal(err)
	}
}

func main() {
	endpoints := strings.Fields(strings.ReplaceAll(os.Getenv("ETCD_ENDPOINTS"), ",", " "))
	if len(endpoints) == 0 {
		log.Fatal("set ETCD_ENDPOINTS to host:port,host:port")
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	emit(map[string]any{"event": "ready"})

	for input := json.NewDecoder(os.Stdin); ; {
		var c command
		if err := input.Decode(&c); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if count, elapsed, err := cycle(client, endpoints, c); err != nil {
			emit(map[string]any{"event": "error", "id": c.ID, "kind": "failed", "message": err.Error()})
		} else {
			emit(map[string]any{"event": "cycled", "id": c.ID, "count": count, "elapsed_ms": elapsed.Milliseconds()})
		}
	}
}

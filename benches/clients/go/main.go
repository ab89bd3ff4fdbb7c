// This driver measures etcd's concurrency.Mutex with the "cycle" command of the client drivers.
// LOCK_SERVER is the leader.
//
// All holders share one client. Each keeps its session for all its locks, so a free lock takes two
// calls, as with fencepost.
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
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

type command struct {
	ID, Prefix string
	Holders    int
	Shared     bool
	DurationMs int64 `json:"duration_ms"`
}

type driver struct {
	client   *clientv3.Client
	sessions []*concurrency.Session
}

func (d *driver) cycle(c command) (int64, time.Duration, error) {
	for len(d.sessions) < c.Holders {
		session, err := concurrency.NewSession(d.client)
		if err != nil {
			return 0, 0, err
		}
		d.sessions = append(d.sessions, session)
	}
	var count atomic.Int64
	var group sync.WaitGroup
	errs := make([]error, c.Holders)
	start, duration := time.Now(), time.Duration(c.DurationMs)*time.Millisecond
	for i := range c.Holders {
		name := c.Prefix
		if !c.Shared {
			name += strconv.Itoa(i)
		}
		mutex := concurrency.NewMutex(d.sessions[i], name)
		group.Go(func() {
			var revision int64
			for errs[i] == nil && time.Since(start) < duration {
				revision, errs[i] = lockOnce(mutex, revision)
				count.Add(1)
			}
		})
	}
	group.Wait()
	return count.Load(), time.Since(start), cmp.Or(errs...)
}

// lockOnce returns the revision of its lock. Lock also succeeds if the session still has the lock,
// and Unlock if it has none. Deleting the key and creating it again makes two revisions.
func lockOnce(mutex *concurrency.Mutex, previous int64) (int64, error) {
	if err := mutex.Lock(context.Background()); err != nil {
		return 0, err
	}
	revision := mutex.Header().Revision
	if revision < previous+2 {
		return 0, fmt.Errorf("%s was not released", mutex.Key())
	}
	return revision, mutex.Unlock(context.Background())
}

func emit(event map[string]any) {
	if err := json.NewEncoder(os.Stdout).Encode(event); err != nil {
		log.Fatal(err)
	}
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Getenv("LOCK_SERVER")}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	d := driver{client: client}
	emit(map[string]any{"event": "ready"})

	for input := json.NewDecoder(os.Stdin); ; {
		var c command
		if err := input.Decode(&c); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if count, elapsed, err := d.cycle(c); err != nil {
			emit(map[string]any{"event": "error", "id": c.ID, "kind": "failed", "message": err.Error()})
		} else {
			emit(map[string]any{"event": "cycled", "id": c.ID, "count": count, "elapsed_ms": elapsed.Milliseconds()})
		}
	}
}

// Each process of this program is a worker of a pool that divides the partitions of an outbox.
//
// Copy pool.go, which docs/using-locks.md explains. This file is a demo, which moves messages from the table
// outbox to the table delivered. It needs PostgreSQL at DATABASE_URL, with examples/recipes/partitions.sql.
package main

import (
	"context"
	"database/sql"
	"flag"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lib/pq"

	"fencepost.invalid/examples/internal/postgres"
	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
)

var (
	name       = flag.String("name", defaultName(), "the unique name of this worker, which must stay the same after a restart")
	partitions = flag.Int("partitions", 4096, "the number of partitions")
	issuer     = flag.String("issuer", "dev", "the issuer of the cluster")
	ttl        = flag.Duration("ttl", 10*time.Second, "the TTL of all locks")
	poll       = flag.Duration("poll", 200*time.Millisecond, "how often an idle worker looks for messages")
	timeLimit  = flag.Duration("time-limit", time.Minute, "the time after which a batch ends the worker")
	delay      = flag.Duration("delay", 0, "the time between reading a batch and applying it")
	verbose    = flag.Bool("verbose", false, "log each partition that this worker gets")
)

func defaultName() string {
	host, _ := os.Hostname()
	return host
}

type relay struct{ db *sql.DB }

// due needs one query for all partitions of the worker.
func (r relay) due(ctx context.Context, partitions []int) ([]int, error) {
	const query = "SELECT array_agg(DISTINCT partition) FROM outbox WHERE partition = ANY($1)"
	var found pq.Int32Array
	err := r.db.QueryRowContext(ctx, query, pq.Array(partitions)).Scan(&found)
	due := make([]int, len(found))
	for i, partition := range found {
		due[i] = int(partition)
	}
	return due, err
}

// batch relays the oldest messages of a partition.
func (r relay) batch(ctx context.Context, partition int, fence guard.Fence) error {
	var ids pq.Int64Array
	var payloads pq.StringArray
	// The read is fenced too. Otherwise the previous holder could still apply these messages after it.
	err := r.fenced(ctx, fence, func(tx *sql.Tx) error {
		const query = `SELECT array_agg(id ORDER BY id), array_agg(payload ORDER BY id)
			FROM (SELECT id, payload FROM outbox WHERE partition = $1 ORDER BY id LIMIT 100) AS batch`
		return tx.QueryRowContext(ctx, query, partition).Scan(&ids, &payloads)
	})
	if err != nil || len(ids) == 0 {
		return err
	}
	slog.Info("relaying", "partition", partition, "messages", len(ids))
	time.Sleep(*delay) // Slow work belongs here, outside the transactions.
	return r.fenced(ctx, fence, func(tx *sql.Tx) error {
		const insert = "INSERT INTO delivered (partition, payload) SELECT $1, unnest($2::text[])"
		if _, err := tx.ExecContext(ctx, insert, partition, payloads); err != nil {
			return err
		}
		// Ids can commit out of order, so a cursor or a range of ids would lose messages.
		_, err := tx.ExecContext(ctx, "DELETE FROM outbox WHERE id = ANY($1)", ids)
		return err
	})
}

func (r relay) fenced(ctx context.Context, fence guard.Fence, work func(*sql.Tx) error) error {
	tx, err := r.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	// A worker that froze inside a transaction keeps the mark locked until the idle timeout. The other
	// partitions must not wait for that, so this batch fails quickly, and is repeated.
	if _, err := tx.ExecContext(ctx, "SET LOCAL lock_timeout = '100ms'"); err != nil {
		return err
	}
	if err := guard.Fenced(ctx, tx, fence, work, guard.WithIssuer(*issuer)); err != nil {
		return err
	}
	return tx.Commit()
}

func run(ctx context.Context) error {
	db, err := postgres.Open()
	if err != nil {
		return err
	}
	defer db.Close()
	client, err := fencepost.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()

	r := relay{db}
	pool := Pool{Client: client, Name: "outbox", Partitions: *partitions, TTL: *ttl, Poll: *poll, TimeLimit: *timeLimit, Due: r.due, Batch: r.batch}
	return pool.Work(ctx, *name)
}

func main() {
	flag.Parse()
	if *verbose {
		slog.SetLogLoggerLevel(slog.LevelDebug)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

// This leader works on under its guard while it cannot reach the cluster, for a limited time.
//
// docs/guards/outages.md has the rules for the work, and shows how to try this program. Copy leader.go.
// This file is a demo, which needs PostgreSQL at DATABASE_URL.
package main

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"fencepost.invalid/examples/internal/postgres"
	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
)

var (
	lock   = flag.String("lock", "counter", "the resource")
	issuer = flag.String("issuer", "dev", "the issuer of the cluster")
	ttl    = flag.Duration("ttl", 6*time.Second, "the TTL of each term")
	limit  = flag.Duration("limit", 5*time.Minute, "how long to work on without a lease")
)

type counter struct{ db *sql.DB }

func (c counter) fenced(ctx context.Context, fence guard.Fence, work func(*sql.Tx) error) error {
	return guard.Fenced(ctx, c.db, fence, work, guard.WithIssuer(*issuer))
}

func (c counter) raiseMark(ctx context.Context, fence guard.Fence) error {
	return c.fenced(ctx, fence, func(*sql.Tx) error { return nil })
}

// count increments the counter ten times a second. It reads the counter only once, so value is a cache.
func (c counter) count(ctx context.Context, leadership *Leadership) error {
	fmt.Println("starting with token", leadership.Sequencers()[0].Token)
	var value int64
	err := c.fenced(ctx, leadership, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS counter AS SELECT 0::bigint AS value"); err != nil {
			return err
		}
		return tx.QueryRowContext(ctx, "SELECT value FROM counter").Scan(&value)
	})
	if err != nil {
		return err
	}
	for {
		err := c.fenced(ctx, leadership, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE counter SET value = $1", value+1)
			return err
		})
		if err != nil {
			return err
		}
		value++
		if leadership.IsLive() {
			fmt.Println("announcing", value) // No guard can refuse this, as with an e-mail.
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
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

	c := counter{db}
	candidate := Candidate{Client: client, Resource: *lock, TTL: *ttl, Limit: *limit, RaiseMark: c.raiseMark}
	return candidate.Lead(ctx, c.count)
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

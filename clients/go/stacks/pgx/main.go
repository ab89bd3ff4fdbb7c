// This is the stack of pgx, with a pool.
package main

import (
	"context"
	"log"
	"os"

	"fencepost.invalid/fencepost/guard"
	"fencepost.invalid/stacks/internal/protocol"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

var ctx = context.Background()

type handle struct {
	db interface {
		Begin(context.Context) (pgx.Tx, error)
		Exec(context.Context, string, ...any) (pgconn.CommandTag, error)
		QueryRow(context.Context, string, ...any) pgx.Row
	}
}

func (h handle) Begin(block func(protocol.Handle) error) error {
	return pgx.BeginFunc(ctx, h.db, func(tx pgx.Tx) error { return block(handle{tx}) })
}

func (h handle) Fenced(fence guard.Fence, block func(protocol.Handle) error) error {
	return guard.FencedPgx(ctx, h.db, fence, func(tx pgx.Tx) error { return block(handle{tx}) })
}

func (h handle) Raise(fence guard.Fence) error { return guard.RaiseMarkPgx(ctx, h.db, fence) }

func (h handle) Read() (balance int64, err error) {
	err = h.db.QueryRow(ctx, "SELECT balance FROM accounts WHERE id = $1", 1).Scan(&balance)
	return balance, err
}

func (h handle) Save(balance int64) error {
	_, err := h.db.Exec(ctx, "UPDATE accounts SET balance = $1 WHERE id = 1", balance)
	return err
}

func (h handle) Insert(entry int64) error {
	_, err := h.db.Exec(ctx, "INSERT INTO entries (id) VALUES ($1)", entry)
	return err
}

func main() {
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	protocol.Serve(handle{pool})
}

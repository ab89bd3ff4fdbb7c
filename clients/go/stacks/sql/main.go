// This is the stack of database/sql. SQLite needs the build tag sqlite.
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"os"
	"slices"
	"strings"

	"fencepost.invalid/fencepost/guard"
	"fencepost.invalid/stacks/internal/database"
	"fencepost.invalid/stacks/internal/protocol"
	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
)

var ctx = context.Background()

type handle struct {
	db          guard.DB
	placeholder string
}

func (h handle) Begin(block func(protocol.Handle) error) error {
	pool, ok := h.db.(*sql.DB)
	if !ok {
		return errors.ErrUnsupported
	}
	tx, err := pool.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := block(handle{tx, h.placeholder}); err != nil {
		return err
	}
	return tx.Commit()
}

func (h handle) Fenced(fence guard.Fence, block func(protocol.Handle) error) error {
	return guard.Fenced(ctx, h.db, fence, func(tx *sql.Tx) error { return block(handle{tx, h.placeholder}) })
}

func (h handle) Raise(fence guard.Fence) error { return guard.RaiseMark(ctx, h.db, fence) }

func (h handle) Read() (balance int64, err error) {
	err = h.db.QueryRowContext(ctx, h.sql("SELECT balance FROM accounts WHERE id = ?"), 1).Scan(&balance)
	return balance, err
}

func (h handle) Save(balance int64) error {
	_, err := h.db.ExecContext(ctx, h.sql("UPDATE accounts SET balance = ? WHERE id = 1"), balance)
	return err
}

func (h handle) Insert(entry int64) error {
	_, err := h.db.ExecContext(ctx, h.sql("INSERT INTO entries (id) VALUES (?)"), entry)
	return err
}

func (h handle) Execute(statement string) error {
	_, err := h.db.ExecContext(ctx, statement)
	return err
}

func (h handle) Query(query string) (firstColumn []string, _ error) {
	rows, err := h.db.(*sql.Tx).QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	for rows.Next() {
		var value string
		targets := append([]any{&value}, slices.Repeat([]any{new(any)}, len(columns)-1)...)
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}
		firstColumn = append(firstColumn, value)
	}
	return firstColumn, rows.Err()
}

func (h handle) sql(query string) string { return strings.Replace(query, "?", h.placeholder, 1) }

func main() {
	db, scheme, err := database.Open(os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	placeholder := "?"
	if scheme == "postgres" {
		placeholder = "$1"
	}
	protocol.Serve(handle{db, placeholder})
}

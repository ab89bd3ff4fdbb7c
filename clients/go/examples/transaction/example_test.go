// Both forms of a fenced transaction. Set DATABASE_URL to a PostgreSQL database, and run `go test` here.
package transaction_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"

	"fencepost.invalid/examples/internal/postgres"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
)

const deposit = "UPDATE accounts SET balance = balance + 10 WHERE id = 1"

var issuer = guard.WithIssuer("memory") // in production, the issuer of your cluster

// depositInBlock lets the guard begin and commit the transaction.
func depositInBlock(ctx context.Context, db *sql.DB, lease guard.Fence) error {
	return guard.Fenced(ctx, db, lease, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, deposit)
		return err
	}, issuer)
}

// depositInOwnTransaction raises the mark before its first read or write.
func depositInOwnTransaction(ctx context.Context, db *sql.DB, lease guard.Fence) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := guard.RaiseMark(ctx, tx, lease, issuer); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, deposit); err != nil {
		return err
	}
	return tx.Commit()
}

func Example() {
	cluster, db := fenceposttest.NewIsolatedCluster(), temporaryTables()
	defer cluster.Close()
	defer db.Close()
	ctx, client := context.Background(), cluster.Client()

	old, err := client.Lock(ctx, "accounts/1")
	check(err)
	cluster.Revoke("accounts/1")
	current, err := client.Lock(ctx, "accounts/1")
	check(err)
	defer current.Unlock(ctx)

	check(depositInBlock(ctx, db, current))
	check(depositInOwnTransaction(ctx, db, current))
	var stale *guard.StaleError
	fmt.Println("refused:", errors.As(depositInBlock(ctx, db, old), &stale))
	fmt.Println("refused:", errors.As(depositInOwnTransaction(ctx, db, old), &stale))

	var balance int
	check(db.QueryRow("SELECT balance FROM accounts").Scan(&balance))
	fmt.Println("balance:", balance)
	// Output:
	// refused: true
	// refused: true
	// balance: 20
}

// temporaryTables returns a pool of one connection, whose tables disappear with it.
func temporaryTables() *sql.DB {
	db, err := postgres.Open()
	check(err)
	db.SetMaxOpenConns(1)
	marks, err := guard.CreateMarksSQL(guard.PostgreSQL, "fencing_marks")
	check(err)
	_, err = db.Exec("SET search_path = pg_temp; CREATE TABLE accounts AS SELECT 1 AS id, 0 AS balance;" + marks)
	check(err)
	return db
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

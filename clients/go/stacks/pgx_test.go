package stacks_test

import (
	"context"
	"errors"
	"log"
	"strings"
	"testing"

	"fencepost.invalid/fencepost/guard"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

type pgxDB interface {
	Begin(context.Context) (pgx.Tx, error)
}

// pgxPool has one connection.
func (f fixture) pgxPool(settings string) *pgxpool.Pool {
	pool := must(pgxpool.New(f.ctx, f.url+"?pool_max_conns=1&"+settings))
	f.Cleanup(pool.Close)
	return pool
}

func (f fixture) pgxBegin(db pgxDB) pgx.Tx {
	tx := must(db.Begin(f.ctx))
	f.Cleanup(func() { _ = tx.Rollback(context.Background()) })
	return tx
}

func TestPgxConnectionInATransactionIsRefused(t *testing.T) {
	f := newFixture(t, "postgres")
	conn := must(pgx.Connect(f.ctx, f.url))
	defer conn.Close(f.ctx)
	pooled := must(f.pgxPool("").Acquire(f.ctx))
	defer pooled.Release()
	depositPgx := func(tx pgx.Tx) error { _, err := tx.Exec(f.ctx, deposit); return err }
	f.expect(guard.FencedPgx(f.ctx, conn, token(5), depositPgx), "ok")
	f.expect(guard.FencedPgx(f.ctx, pooled, token(5), depositPgx), "ok")
	for _, db := range []pgxDB{conn, pooled, struct{ *pgx.Conn }{conn}} {
		tx := f.pgxBegin(db)
		f.expect(guard.FencedPgx(f.ctx, db, token(9), depositPgx), "usage")
		f.expect(guard.RaiseMarkPgx(f.ctx, db, token(9)), "usage")
		f.expect(tx.Commit(f.ctx), "ok")
		f.expect(guard.RaiseMarkPgx(f.ctx, tx, token(9)), "usage")
	}
	f.expectState(20, 5)
}

func TestOnlyTheBlockWorksInAWrappedNestedPgxTransaction(t *testing.T) {
	f := newFixture(t, "postgres")
	tx := f.pgxBegin(f.pgxPool(""))
	f.expect(guard.RaiseMarkPgx(f.ctx, struct{ pgx.Tx }{tx}, token(5)), "ok")
	nested := struct{ pgx.Tx }{f.pgxBegin(tx)}
	f.expect(pgxBlock(nested).deposit(f.ctx, token(5)), "ok")
	f.expect(guard.RaiseMarkPgx(f.ctx, nested, token(5)), "usage")
	f.expect(tx.Commit(f.ctx), "other")
}

func TestRefusalInANestedPgxTransactionEndsTheOutermost(t *testing.T) {
	for _, mode := range []string{"cache_statement", "exec", "simple_protocol"} {
		f := newFixture(t, "postgres")
		pool := f.pgxPool("default_query_exec_mode=" + mode)
		f.expect(f.deposit(token(5)), "ok")
		tx := f.pgxBegin(pool)
		must(tx.Exec(f.ctx, deposit))
		f.expect(pgx.BeginFunc(f.ctx, tx, func(nested pgx.Tx) error { return pgxBlock(nested).deposit(f.ctx, token(4)) }), "stale")
		f.expect(f.deposit(token(6)), "ok") // The locks are free before the owner ends the transaction.
		if _, err := tx.Exec(f.ctx, deposit); err == nil || !errors.Is(tx.Commit(f.ctx), pgx.ErrTxCommitRollback) {
			t.Fatal("the transaction has continued")
		}
		f.expect(pgxBlock(pool).deposit(f.ctx, token(7)), "ok")
		f.expectState(30, 7)
	}
}

func TestPgxTransactionCannotCommitIfTheRaiseWasNotSent(t *testing.T) {
	f := newFixture(t, "postgres")
	pool := f.pgxPool("")
	cancelled, cancel := context.WithCancel(f.ctx)
	cancel()
	for _, raise := range []func(pgx.Tx) error{
		func(tx pgx.Tx) error { return guard.RaiseMarkPgx(cancelled, tx, token(5)) },
		func(tx pgx.Tx) error {
			nested := f.pgxBegin(tx)
			unread := must(nested.Query(f.ctx, "SELECT 1"))
			defer unread.Close()
			return pgxBlock(renamedTx{nested}).deposit(f.ctx, token(5))
		},
	} {
		tx := f.pgxBegin(pool)
		must(tx.Exec(f.ctx, deposit))
		f.expect(raise(tx), "other")
		f.expect(tx.Commit(f.ctx), "other")
	}
	f.expect(pgxBlock(pool).deposit(f.ctx, token(1)), "ok")
	f.expectState(10, 1)
}

type hiddenTx = pgx.Tx

// renamedTx stands for a release of pgx with other private names and messages.
type renamedTx struct{ hiddenTx }

type rewordedError struct{ error }

func (rewordedError) Error() string   { return "another message" }
func (e rewordedError) Unwrap() error { return e.error }

func (tx renamedTx) Exec(ctx context.Context, query string, args ...any) (pgconn.CommandTag, error) {
	tag, err := tx.hiddenTx.Exec(ctx, query, args...)
	if err != nil {
		err = rewordedError{err}
	}
	return tag, err
}

func TestOnlyAnUnknownPgxTransactionGetsOneWarning(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	f := newFixture(t, "postgres")
	conn := must(pgx.Connect(f.ctx, f.url))
	defer conn.Close(f.ctx)
	for _, db := range []pgxDB{conn, f.pgxPool("")} {
		tx := f.pgxBegin(db)
		f.expect(guard.RaiseMarkPgx(f.ctx, tx, token(5)), "ok")
		f.expect(guard.RaiseMarkPgx(f.ctx, renamedTx{tx}, token(5)), "ok")
		f.expect(tx.Commit(f.ctx), "ok")
	}
	if text := logged.String(); strings.Count(text, "WARN") != 1 || !strings.Contains(text, "renamedTx") {
		t.Fatal("got the log", text)
	}
}

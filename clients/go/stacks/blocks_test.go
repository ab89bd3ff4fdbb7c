package stacks_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
	"github.com/jackc/pgx/v5"
	"gorm.io/gorm"
)

// A block is the block form of a stack. Its work gets functions that use the transaction.
type block func(ctx context.Context, fence guard.Fence, work func(exec func(string) error, commit func() error) error) error

func sqlBlock(db guard.DB) block {
	return func(ctx context.Context, fence guard.Fence, work func(func(string) error, func() error) error) error {
		return guard.Fenced(ctx, db, fence, func(tx *sql.Tx) error {
			return work(func(query string) error { _, err := tx.Exec(query); return err }, tx.Commit)
		})
	}
}

func pgxBlock(db pgxDB) block {
	return func(ctx context.Context, fence guard.Fence, work func(func(string) error, func() error) error) error {
		return guard.FencedPgx(ctx, db, fence, func(tx pgx.Tx) error {
			exec := func(query string) error { _, err := tx.Exec(ctx, query); return err }
			return work(exec, func() error { return tx.Commit(ctx) })
		})
	}
}

func gormBlock(db *gorm.DB) block {
	return func(ctx context.Context, fence guard.Fence, work func(func(string) error, func() error) error) error {
		return guard.FencedGORM(ctx, db, fence, func(tx *gorm.DB) error {
			return work(func(query string) error { return tx.Exec(query).Error }, func() error { return tx.Commit().Error })
		})
	}
}

func (b block) deposit(ctx context.Context, fence guard.Fence) error {
	return b(ctx, fence, func(exec func(string) error, _ func() error) error { return exec(deposit) })
}

// eachBlock gives each stack one connection, so that a leak blocks the test.
func eachBlock(t *testing.T, test func(f fixture, stack string, fenced block)) {
	stacks := map[string]func(fixture) block{
		"sql": func(f fixture) block {
			db := f.open(f.url)
			db.SetMaxOpenConns(1)
			return sqlBlock(db)
		},
		"gorm":          func(f fixture) block { return gormBlock(f.gorm(gorm.Config{})) },
		"gorm prepared": func(f fixture) block { return gormBlock(f.gorm(gorm.Config{PrepareStmt: true})) },
	}
	for stack, open := range stacks {
		t.Run(stack, func(t *testing.T) {
			eachDatabase(t, func(f fixture) { test(f, stack, open(f)) })
		})
	}
	t.Run("pgx", func(t *testing.T) {
		f := newFixture(t, "postgres")
		test(f, "pgx", pgxBlock(f.pgxPool("")))
	})
}

func TestPanicAndCancellationRollBack(t *testing.T) {
	eachBlock(t, func(f fixture, _ string, fenced block) {
		func() {
			defer func() {
				if got := recover(); got != "on purpose" {
					f.Fatal("got the panic", got)
				}
			}()
			f.Error(fenced(f.ctx, token(9), func(exec func(string) error, _ func() error) error {
				f.expect(exec(deposit), "ok")
				panic("on purpose")
			}))
		}()
		ctx, cancel := context.WithCancel(f.ctx)
		defer cancel()
		err := fenced(ctx, token(9), func(exec func(string) error, _ func() error) error {
			defer cancel()
			return exec(deposit)
		})
		if !errors.Is(err, context.Canceled) {
			f.Fatal("got", err)
		}
		f.expect(fenced.deposit(f.ctx, token(5)), "ok")
		f.expect(fenced.deposit(f.ctx, token(4)), "stale")
		f.expectState(10, 5)
	})
}

func TestContextEndsTheWaitForAMark(t *testing.T) {
	eachBlock(t, func(f fixture, _ string, fenced block) {
		// Connect first, so that the timeout falls into the wait. lib/pq loses a cancellation between two messages.
		f.expect(fenced.deposit(f.ctx, token(5)), "ok")
		f.expect(guard.Fenced(f.ctx, f.db, token(5), func(*sql.Tx) error {
			ctx, cancel := context.WithTimeout(f.ctx, 250*time.Millisecond)
			defer cancel()
			f.expect(fenced.deposit(ctx, token(9)), "other")
			return nil
		}), "ok")
		f.expect(fenced.deposit(f.ctx, token(6)), "ok")
		f.expectState(20, 6)
	})
}

func TestNoWritePassesAfterACommitInTheBlock(t *testing.T) {
	eachBlock(t, func(f fixture, _ string, fenced block) {
		f.expect(fenced(f.ctx, token(5), func(exec func(string) error, commit func() error) error {
			f.expect(commit(), "ok")
			f.expect(exec(deposit), "other")
			return nil
		}), "usage")
		f.expectState(0, 5)
	})
}

func TestBlockReportsThatSQLHasEndedItsTransaction(t *testing.T) {
	eachBlock(t, func(f fixture, stack string, fenced block) {
		statement := "ROLLBACK"
		if f.scheme == "mysql" {
			statement = "CREATE TABLE commits (id INT)"
		}
		err := fenced(f.ctx, token(5), func(exec func(string) error, _ func() error) error { return exec(statement) })
		// docs/reference/orms.md states this limit.
		if blind := f.scheme == "postgres" && stack != "sql" && stack != "pgx"; (err == nil) != blind {
			f.Fatal("got", err)
		}
		f.expect(fenced.deposit(f.ctx, token(6)), "ok")
	})
}

func TestLeasesHandlesAndGroupsAreFences(t *testing.T) {
	eachBlock(t, func(f fixture, _ string, fenced block) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		client := cluster.Client()
		late := must(client.Lock(f.ctx, "b"))
		defer late.Unlock(f.ctx) // Otherwise Close would wait for its work.
		f.expect(fenced.deposit(f.ctx, late), "ok")
		cluster.Revoke("b")
		f.expect(client.HoldAll(f.ctx, []string{"b", "a"}, func(ctx context.Context, group *fencepost.Group) error {
			return fenced.deposit(ctx, group)
		}), "ok")
		f.expect(fenced.deposit(f.ctx, late.Lease), "stale")
		f.expectNumber("SELECT COUNT(*) FROM fencing_marks", 2)
		f.expectNumber("SELECT balance FROM accounts", 20)
	})
}

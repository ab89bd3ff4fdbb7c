package stacks_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"fencepost.invalid/fencepost/guard"
	"fencepost.invalid/stacks/internal/orm"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/plugin/dbresolver"
)

type Account struct{ ID, Balance int64 }

// gorm has one connection.
func (f fixture) gorm(config gorm.Config) *gorm.DB {
	db := must(orm.Open(f.url, config))
	pool := must(db.DB())
	pool.SetMaxOpenConns(1)
	f.Cleanup(func() { pool.Close() })
	return db
}

func depositGORM(tx *gorm.DB) error {
	var account Account
	if err := tx.First(&account, 1).Error; err != nil {
		return err
	}
	account.Balance += 10
	return tx.Save(&account).Error
}

func TestRefusalInANestedGORMTransactionEndsTheOutermost(t *testing.T) {
	for name, config := range map[string]gorm.Config{
		"default":  {},
		"prepared": {PrepareStmt: true, TranslateError: true},
		"flat":     {SkipDefaultTransaction: true, DisableNestedTransaction: true},
	} {
		t.Run(name, func(t *testing.T) {
			eachDatabase(t, func(f fixture) {
				db := f.gorm(config)
				f.expect(guard.FencedGORM(f.ctx, db, token(5), depositGORM), "ok")
				tx := db.Begin()
				defer tx.Rollback()
				f.expect(depositGORM(tx), "ok")
				f.expect(tx.Transaction(func(nested *gorm.DB) error {
					return guard.FencedGORM(f.ctx, nested.Session(&gorm.Session{PrepareStmt: config.PrepareStmt}), token(4), depositGORM)
				}), "stale")
				f.expect(f.deposit(token(6)), "ok") // The locks are free before the owner ends the transaction.
				f.expect(tx.Save(&Account{1, 99}).Error, "other")
				f.expect(tx.Commit().Error, "other")
				f.expectState(20, 6)
			})
		})
	}
}

func TestGORMConnectionInATransactionIsRefused(t *testing.T) {
	eachDatabase(t, func(f fixture) {
		f.expect(f.gorm(gorm.Config{}).Connection(func(conn *gorm.DB) error {
			conn = conn.Session(&gorm.Session{})
			tx := conn.Begin()
			defer tx.Rollback()
			f.expect(depositGORM(tx), "ok")
			f.expect(guard.FencedGORM(f.ctx, conn, token(6), depositGORM), "usage")
			f.expect(tx.Rollback().Error, "ok")
			return guard.FencedGORM(f.ctx, conn, token(5), depositGORM)
		}), "ok")
		f.expectState(10, 5)
	})
}

func TestConnectionBehindPreparedStatementsOfGORMIsRefused(t *testing.T) {
	f := newFixture(t, "postgres")
	pool := must(sql.Open("pgx", f.url))
	defer pool.Close()
	conn := must(pool.Conn(f.ctx))
	defer conn.Close()
	db := must(gorm.Open(postgres.New(postgres.Config{Conn: conn}), &gorm.Config{PrepareStmt: true, DisableAutomaticPing: true}))
	f.expect(guard.FencedGORM(f.ctx, db, token(5), depositGORM), "ok")
	tx := must(conn.BeginTx(f.ctx, nil))
	defer tx.Rollback()
	f.expect(depositSQL(tx), "ok")
	f.expect(guard.FencedGORM(f.ctx, db, token(6), depositGORM), "usage")
	f.expectState(10, 5)
}

func TestBothFormsWorkInTheTransactionOfATest(t *testing.T) {
	eachDatabase(t, func(f fixture) {
		tx := f.gorm(gorm.Config{}).Begin()
		defer tx.Rollback()
		f.expect(guard.FencedGORM(f.ctx, tx, token(5), depositGORM), "ok")
		f.expect(tx.Transaction(func(tx *gorm.DB) error {
			f.expect(guard.RaiseMarkGORM(f.ctx, tx.Where("id = 2"), token(6)), "ok")
			return depositGORM(tx)
		}), "ok")
		var account Account
		if err := tx.First(&account).Error; err != nil || account.Balance != 20 {
			f.Fatal("got", account, err)
		}
		f.expect(tx.Rollback().Error, "ok")
		f.expectState(0, 0)
	})
}

func TestGORMBlockHasOnlyTheConditionsOfItsSession(t *testing.T) {
	f := newFixture(t, "sqlite")
	filtered := f.gorm(gorm.Config{}).Where("id = 2")
	if err := guard.FencedGORM(f.ctx, filtered, token(5), depositGORM); !errors.Is(err, gorm.ErrRecordNotFound) {
		t.Fatal("got", err)
	}
	// GORM passes such a session to its hooks.
	f.expect(guard.FencedGORM(f.ctx, filtered.Session(&gorm.Session{NewDB: true}), token(5), depositGORM), "ok")
	f.expectState(10, 5)
}

func TestGORMConnectionHasOneBlockAtATime(t *testing.T) {
	eachDatabase(t, func(f fixture) {
		f.expect(f.gorm(gorm.Config{}).Connection(func(conn *gorm.DB) error {
			return guard.FencedGORM(f.ctx, conn, token(5), func(tx *gorm.DB) error {
				f.expect(guard.FencedGORM(f.ctx, conn, token(9), depositGORM), "usage")
				return depositGORM(tx)
			})
		}), "ok")
		f.expectState(10, 5)
	})
}

func TestGORMSessionThatSkipsStatementsCommitsNothing(t *testing.T) {
	f := newFixture(t, "sqlite")
	db, dryRun := f.gorm(gorm.Config{}), &gorm.Session{DryRun: true}
	f.expect(guard.FencedGORM(f.ctx, db.Session(dryRun), token(5), depositGORM), "usage")
	f.expect(guard.FencedGORM(f.ctx, db.First(&Account{}, 2), token(5), depositGORM), "other")
	f.expect(guard.FencedGORM(f.ctx, (*gorm.DB)(nil), token(5), depositGORM), "invalid")
	f.expect(db.Transaction(func(tx *gorm.DB) error {
		f.expect(guard.RaiseMarkGORM(f.ctx, tx.Session(dryRun), token(5)), "usage")
		return depositGORM(tx)
	}), "other")
	f.expect(guard.FencedGORM(f.ctx, db, token(5), func(tx *gorm.DB) error {
		f.expect(depositGORM(tx), "ok")
		_ = tx.AddError(errors.New("on purpose"))
		return nil
	}), "other")
	f.expect(must(db.DB()).Close(), "ok")
	f.expect(guard.RaiseMarkGORM(f.ctx, db.Begin(), token(5)), "other")
	f.expectState(0, 0)
}

func TestDBResolverKeepsTheMarkWithTheWrites(t *testing.T) {
	for _, prepared := range []bool{false, true} {
		primary, replica, second := newFixture(t, "postgres"), newFixture(t, "postgres"), newFixture(t, "postgres")
		replica.exec("UPDATE accounts SET balance = 500")
		at := func(f fixture) []gorm.Dialector { return []gorm.Dialector{must(orm.Dialector(f.url))} }
		db := primary.gorm(gorm.Config{PrepareStmt: prepared})
		primary.expect(db.Use(dbresolver.Register(dbresolver.Config{Replicas: at(replica)}).
			Register(dbresolver.Config{Sources: at(second), Replicas: at(replica)}, "second", &Account{})), "ok")

		primary.expect(guard.FencedGORM(primary.ctx, db, token(9), depositGORM), "ok")
		other := db.Clauses(dbresolver.Use("second"), dbresolver.Write)
		second.expect(guard.FencedGORM(second.ctx, other, token(5), depositGORM), "ok")
		second.expect(guard.FencedGORM(second.ctx, other, token(4), depositGORM), "stale")
		primary.expectState(10, 9)
		second.expectState(10, 5)
		replica.expectState(500, 0)
	}
}

func TestDBResolverSendsNoReadOfABlockToAReplica(t *testing.T) {
	expectReads := func(f fixture, db *gorm.DB, want int64) {
		f.Helper()
		var got [5]Account
		f.expect(errors.Join(
			db.First(&got[0]).Error,
			db.Raw("SELECT * FROM accounts").Scan(&got[1]).Error,
			db.Table("accounts").Select("balance").Row().Scan(&got[2].Balance),
			db.Clauses(dbresolver.Read).First(&got[3]).Error,
			db.Session(&gorm.Session{NewDB: true, PrepareStmt: true}).First(&got[4]).Error,
		), "ok")
		for i, account := range got {
			if account.Balance != want {
				f.Errorf("read %d: got %d, want %d", i, account.Balance, want)
			}
		}
	}
	eachScheme(t, func(t *testing.T, scheme string) {
		for _, prepared := range []bool{false, true} {
			f, replica := newFixture(t, scheme), newFixture(t, scheme)
			f.expect(f.deposit(token(5)), "ok")
			db := f.gorm(gorm.Config{PrepareStmt: prepared})
			f.expect(db.Use(dbresolver.Register(dbresolver.Config{Replicas: []gorm.Dialector{must(orm.Dialector(replica.url))}})), "ok")
			work := func(tx *gorm.DB) error {
				expectReads(f, db, 0)
				expectReads(f, tx, 10)
				return nil
			}
			f.expect(guard.FencedGORM(f.ctx, db, token(6), work), "ok")
			f.expect(db.Transaction(func(tx *gorm.DB) error { return guard.FencedGORM(f.ctx, tx, token(7), work) }), "ok")
			f.expect(db.Transaction(func(tx *gorm.DB) error {
				f.expect(guard.RaiseMarkGORM(f.ctx, tx, token(8)), "ok")
				return tx.Transaction(work)
			}), "ok")
			f.expectState(10, 8)
			replica.expectState(0, 0)
		}
	})
}

func TestJoinedGORMBlockLeavesItsWritesAndMarksToTheOwner(t *testing.T) {
	eachDatabase(t, func(f fixture) {
		ctx, cancel := context.WithCancel(f.ctx)
		defer cancel()
		f.expect(f.gorm(gorm.Config{}).Transaction(func(tx *gorm.DB) error {
			f.expect(guard.FencedGORM(ctx, tx, token(5), func(tx *gorm.DB) error {
				defer cancel()
				f.expect(guard.RaiseMarkGORM(ctx, tx, token(6)), "ok")
				return depositGORM(tx)
			}), "other")
			return depositGORM(tx)
		}), "ok")
		f.expectState(20, 6)
	})
}

func TestGORMBlockPrefersItsContextToThatOfTheSession(t *testing.T) {
	f := newFixture(t, "sqlite")
	ended, cancel := context.WithCancel(context.WithValue(f.ctx, tenantKey{}, 1))
	cancel()
	db := f.gorm(gorm.Config{}).WithContext(ended)
	f.expect(guard.FencedGORM(context.WithValue(f.ctx, tenantKey{}, 2), db, token(5), func(tx *gorm.DB) error {
		return tx.Exec("UPDATE accounts SET balance = ?", tx.Statement.Context.Value(tenantKey{})).Error
	}), "ok")
	f.expectState(2, 5)
}

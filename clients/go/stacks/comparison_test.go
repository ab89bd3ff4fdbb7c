package stacks_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"fencepost.invalid/fencepost/guard"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"
)

// A step is a statement of a random program. Only the kind "block" differs between its two runs;
// "own" is always GORM's transaction.
type step struct {
	kind   string
	id     int64
	caught bool
	body   []step
}

func randomSteps(random *rand.Rand, depth int) []step {
	pick := func(kinds ...string) string { return kinds[random.IntN(len(kinds))] }
	steps := make([]step, 2+random.IntN(2))
	for i := range steps {
		if depth < 3 && random.IntN(2) == 0 {
			steps[i] = step{kind: pick("block", "block", "own"), caught: random.IntN(4) > 0, body: randomSteps(random, depth+1)}
		} else {
			steps[i] = step{kind: pick("load", "save", "add", "add", "insert", "remove", "fail"), id: 1 + random.Int64N(3), caught: random.IntN(4) == 0}
		}
	}
	return steps
}

type tenantKey struct{}

// hookedAccount has hooks that change results, and that write.
type hookedAccount Account

func (hookedAccount) TableName() string { return "accounts" }

func (a *hookedAccount) AfterFind(*gorm.DB) error {
	a.Balance += 2
	return nil
}

func (*hookedAccount) AfterSave(tx *gorm.DB) error { return tx.Exec(deposit).Error }

// onlyTenant is a plug-in. Without a tenant in the context, a statement matches no row.
func onlyTenant(db *gorm.DB) {
	tenant, _ := db.Statement.Context.Value(tenantKey{}).(int)
	db.Statement.AddClause(clause.Where{Exprs: []clause.Expression{clause.Lte{Column: "id", Value: tenant}}})
}

type interpreter struct {
	block  func(db *gorm.DB, work func(*gorm.DB) error) error
	loaded hookedAccount
}

func (p *interpreter) run(db *gorm.DB, steps []step) error {
	for _, s := range steps {
		if err := p.step(db, s); err != nil && !s.caught {
			return err
		}
	}
	return nil
}

func (p *interpreter) step(db *gorm.DB, s step) error {
	body := func(tx *gorm.DB) error { return p.run(tx, s.body) }
	switch s.kind {
	case "block":
		return p.block(db, body)
	case "own":
		return db.Transaction(body)
	case "load":
		p.loaded = hookedAccount{ID: s.id}
		return db.First(&p.loaded).Error
	case "save":
		p.loaded.Balance += 100
		return db.Save(&p.loaded).Error
	case "add":
		return db.Model(&Account{ID: s.id}).Update("balance", gorm.Expr("balance + 1")).Error
	case "insert":
		return db.Create(&hookedAccount{s.id, 5}).Error
	case "remove":
		return db.Delete(&Account{ID: s.id}).Error
	}
	return errors.New("on purpose")
}

// compareGORM runs each program twice. FENCEPOST_SEEDS sets their number.
func (f fixture) compareGORM(db *gorm.DB) {
	outcomes := map[string]bool{}
	for seed := range must(strconv.ParseUint(cmp.Or(os.Getenv("FENCEPOST_SEEDS"), "40"), 10, 64)) {
		program := append([]step{{kind: "load", id: 1}}, randomSteps(rand.New(rand.NewPCG(seed, 0)), 0)...)
		outcome := func(block func(*gorm.DB, func(*gorm.DB) error) error) string {
			f.exec("DELETE FROM accounts", "INSERT INTO accounts VALUES (1, 10), (2, 20)")
			err := (&interpreter{block: block}).run(db, program)
			var rows []Account
			f.expect(db.Raw("SELECT * FROM accounts ORDER BY id").Scan(&rows).Error, "ok")
			return fmt.Sprint(rows, " failed: ", err != nil)
		}
		own := outcome(func(db *gorm.DB, work func(*gorm.DB) error) error {
			// A block that joins promises to make no savepoint.
			if _, joins := db.Statement.ConnPool.(gorm.TxCommitter); joins {
				return work(db)
			}
			return db.Transaction(work)
		})
		refused := false
		fenced := outcome(func(db *gorm.DB, work func(*gorm.DB) error) error {
			ran := false
			err := guard.FencedGORM(f.ctx, db, token(1), func(tx *gorm.DB) error { ran = true; return work(tx) })
			// After an ignored error of PostgreSQL, no mark can be raised, and the guard ends the transaction.
			refused = refused || !ran && strings.Contains(err.Error(), "current transaction is aborted")
			return err
		})
		if fenced != own && !refused {
			f.Fatalf("seed %d: got %s, want %s, from %v", seed, fenced, own, program)
		}
		outcomes[own] = true
	}
	if len(outcomes) < 5 {
		f.Fatal("the programs hardly write:", outcomes)
	}
}

func TestGORMBlockStoresWhatTransactionDoes(t *testing.T) {
	for name, compare := range map[string]func(fixture){
		"default":  func(f fixture) { f.compareGORM(f.gorm(gorm.Config{})) },
		"prepared": func(f fixture) { f.compareGORM(f.gorm(gorm.Config{PrepareStmt: true, TranslateError: true})) },
		"flat": func(f fixture) {
			f.compareGORM(f.gorm(gorm.Config{SkipDefaultTransaction: true, DisableNestedTransaction: true}))
		},
		"conditions": func(f fixture) {
			f.compareGORM(f.gorm(gorm.Config{}).Where("id <> 2").Session(&gorm.Session{SkipHooks: true}))
		},
		"open connection": func(f fixture) {
			f.expect(f.gorm(gorm.Config{}).Connection(func(conn *gorm.DB) error {
				f.compareGORM(conn.Session(&gorm.Session{NewDB: true, SkipDefaultTransaction: true}))
				return nil
			}), "ok")
		},
		"plug-in": func(f fixture) {
			db := f.gorm(gorm.Config{})
			f.expect(db.Callback().Update().Before("gorm:update").Register("tenant", onlyTenant), "ok")
			f.expect(db.Callback().Query().Before("gorm:query").Register("tenant", onlyTenant), "ok")
			f.compareGORM(db.WithContext(context.WithValue(f.ctx, tenantKey{}, 2)))
		},
	} {
		t.Run(name, func(t *testing.T) { eachDatabase(t, compare) })
	}
}

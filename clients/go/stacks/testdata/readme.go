// This program runs the README's fragments. A test puts them in the place of the comments that name them.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/lib/pq"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
)

// README: Guard one row, block 2

var (
	ctx    = context.Background()
	url    = os.Getenv("DATABASE_URL")
	client = must(fencepost.FromEnv())
	db     = must(sql.Open("postgres", url))
	pool   = must(pgxpool.New(ctx, url))
	orm    = must(gorm.Open(postgres.Open(url)))
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// expect compares the balance after an example.
func expect(err error, want int64) {
	if got := must(gorm.G[Account](orm).First(ctx)).Balance; err != nil || got != want {
		log.Panicf("got %v and the balance %d, want %d", err, got, want)
	}
}

func hold(work func(context.Context, *fencepost.Lease) error) (err error) {
	// README: Hold a lock, block 1
	return err
}

func withPgx(ctx context.Context, lease *fencepost.Lease) error {
	// README: pgx, block 1
	return err
}

func withGORM(ctx context.Context, lease *fencepost.Lease) error {
	db := orm
	// README: GORM, block 1
	return err
}

func withGroup() (err error) {
	work := func(context.Context, *fencepost.Lease) error { return nil }
	transfer := func(tx *sql.Tx) error {
		_, err := tx.Exec("UPDATE accounts SET balance = 0")
		return err
	}
	// README: Semaphores and several resources, block 1
	return err
}

func inTheRow(ctx context.Context, lease *fencepost.Lease) error {
	// README: Guard one row, block 1
	return err
}

// saveOldCopy saves a row that it has loaded before the guard has raised the row's mark.
func saveOldCopy(ctx context.Context, lease *fencepost.Lease) error {
	old := must(gorm.G[Account](orm).First(ctx))
	expect(inTheRow(ctx, lease), 100)
	old.Balance = 7
	err := errors.Join(orm.Save(&old).Error, orm.AutoMigrate(&old), orm.Create(&Account{ID: 2}).Error)
	if mark := must(gorm.G[Account](orm).First(ctx)).FencingToken; mark != lease.Token() {
		log.Panicf("the mark is %d, not %d", mark, lease.Token())
	}
	return err
}

func overHTTP(_ context.Context, lease *fencepost.Lease) error {
	// README: Guard a web service, block 1
	valid := lease.Sequencers()[0]
	stale, foreign, unnamed := valid, valid, valid
	stale.Token, foreign.Issuer, unnamed.Issuer = 1, "another", ""
	for status, fence := range map[int]guard.Sequencer{200: valid, 409: stale, 403: foreign, 400: unnamed} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("PUT", "/accounts/1", nil)
		r.Header = fence.Header()
		if http.DefaultServeMux.ServeHTTP(w, r); w.Code != status {
			return fmt.Errorf("got %d %s, want %d", w.Code, w.Body, status)
		}
	}

	// README: Guard a web service, block 2
	for fence, status := range map[guard.Sequencer]int{valid: 200, stale: 409, foreign: 200, unnamed: 200} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/accounts/1/reset", nil)
		r.Header = fence.Header()
		if http.DefaultServeMux.ServeHTTP(w, r); w.Code != status {
			return fmt.Errorf("got %d %s while observing, want %d", w.Code, w.Body, status)
		}
	}
	return nil
}

type executor interface {
	Exec(string, ...any) (sql.Result, error)
}

// reset counts its calls in the balance.
func reset(r *http.Request, db executor) error {
	_, err := db.Exec("UPDATE accounts SET balance = balance + 1 WHERE id = $1", r.PathValue("id"))
	return err
}

func main() {
	defer client.Close()
	expect(hold(withPgx), 20)
	expect(hold(withGORM), 30)
	expect(withGroup(), 0)
	expect(hold(saveOldCopy), 7)
	expect(hold(overHTTP), 103)
}

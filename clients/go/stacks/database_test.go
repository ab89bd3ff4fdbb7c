// Tests what the shared scenario cannot see, with real drivers. Run them with .ci/clients/go stacks.
package stacks_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"fencepost.invalid/fencepost/guard"
	"fencepost.invalid/stacks/internal/database"
	"fencepost.invalid/stacks/internal/protocol"
	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
	_ "modernc.org/sqlite"
)

const (
	deposit = "UPDATE accounts SET balance = balance + 10 WHERE id = 1"
	timeout = time.Minute
)

var (
	dialects  = map[string]guard.Dialect{"postgres": guard.PostgreSQL, "mysql": guard.MySQL, "sqlite": guard.SQLite}
	databases atomic.Int64
)

func token(value int64) guard.Sequencer {
	return guard.Sequencer{Issuer: "prod", Resource: "accounts/1", Token: value}
}

// A fixture is a new database with account 1.
type fixture struct {
	*testing.T
	ctx         context.Context
	scheme, url string
	db          *sql.DB
}

func withoutMarks(t *testing.T, scheme string) fixture {
	ctx, cancel := context.WithTimeout(t.Context(), 10*timeout)
	t.Cleanup(cancel)
	f := fixture{T: t, ctx: ctx, scheme: scheme, url: "sqlite://" + t.TempDir() + "/db"}
	if scheme != "sqlite" {
		server := "postgres://postgres@127.0.0.1:" + f.variable("POSTGRES_PORT") + "/"
		if scheme == "mysql" {
			server = "mysql://root@127.0.0.1:" + f.variable("MYSQL_PORT") + "/"
		}
		name := fmt.Sprintf("go_%d_%d", os.Getpid(), databases.Add(1))
		f.db = f.open(server + scheme) // Each server has a database with this name.
		f.exec("CREATE DATABASE " + name)
		f.url = server + name
	}
	f.db = f.open(f.url)
	f.exec("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)", "INSERT INTO accounts VALUES (1, 0)")
	return f
}

func newFixture(t *testing.T, scheme string) fixture {
	f := withoutMarks(t, scheme)
	f.exec(must(guard.CreateMarksSQL(dialects[scheme], "")))
	return f
}

func eachScheme(t *testing.T, test func(*testing.T, string)) {
	for scheme := range dialects {
		t.Run(scheme, func(t *testing.T) { test(t, scheme) })
	}
}

func eachDatabase(t *testing.T, test func(fixture)) {
	eachScheme(t, func(t *testing.T, scheme string) { test(newFixture(t, scheme)) })
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (f fixture) variable(name string) string {
	if os.Getenv(name) == "" {
		f.Fatal(name, " is not set; see .ci/clients/go")
	}
	return os.Getenv(name)
}

func (f fixture) open(url string) *sql.DB {
	db, _, err := database.Open(url)
	f.expect(err, "ok")
	f.Cleanup(func() { db.Close() })
	return db
}

func (f fixture) exec(statements ...string) {
	f.Helper()
	for _, statement := range statements {
		_, err := f.db.ExecContext(f.ctx, statement)
		f.expect(err, "ok")
	}
}

// expect compares the kind of an error, as the protocol names it.
func (f fixture) expect(err error, kind string) {
	f.Helper()
	if protocol.Kind(err) != kind {
		f.Fatalf("got %v, want %s", err, kind)
	}
}

func (f fixture) expectNumber(query string, want int64) {
	f.Helper()
	var got int64
	if err := f.db.QueryRowContext(f.ctx, query).Scan(&got); err != nil || got != want {
		f.Fatalf("%s: got %d, %v, want %d", query, got, err, want)
	}
}

// expectState compares the committed balance and mark. A mark of 0 is none.
func (f fixture) expectState(balance, mark int64) {
	f.Helper()
	f.expectNumber("SELECT balance FROM accounts", balance)
	f.expectNumber("SELECT COALESCE(MAX(token), 0) FROM fencing_marks", mark)
}

func depositSQL(tx *sql.Tx) error {
	_, err := tx.Exec(deposit)
	return err
}

// deposit adds 10 in a fenced transaction, which waits while the mark is locked.
func (f fixture) deposit(fence guard.Fence, options ...guard.Option) error {
	ctx, cancel := context.WithTimeout(f.ctx, timeout)
	defer cancel()
	return guard.Fenced(ctx, f.db, fence, depositSQL, options...)
}

// codeBlocks returns the blocks of a page that begin with this line of backticks.
func codeBlocks(page, info string) (blocks []string) {
	for _, rest := range strings.Split(page, "\n```"+info+"\n")[1:] {
		block, _, _ := strings.Cut(rest, "\n```")
		blocks = append(blocks, block)
	}
	return blocks
}

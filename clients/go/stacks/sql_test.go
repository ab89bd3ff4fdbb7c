package stacks_test

import (
	"database/sql"
	"os"
	"strings"
	"testing"

	"fencepost.invalid/fencepost/guard"
	_ "github.com/jackc/pgx/v5/stdlib"
)

func TestConnectionHasOneBlockAtATime(t *testing.T) {
	eachDatabase(t, func(f fixture) {
		conn := must(f.db.Conn(f.ctx))
		defer conn.Close()
		f.expect(guard.RaiseMark(f.ctx, conn, token(9)), "usage")
		for range 2 {
			f.expect(guard.Fenced(f.ctx, conn, token(5), func(tx *sql.Tx) error {
				f.expect(guard.Fenced(f.ctx, conn, token(9), depositSQL), "usage")
				return guard.Fenced(f.ctx, tx, token(5), depositSQL)
			}), "ok")
		}
		f.expectState(20, 5)
	})
}

func TestConnectionInATransactionIsRefusedAndKeepsIt(t *testing.T) {
	check := func(f fixture) {
		conn := must(f.db.Conn(f.ctx))
		defer conn.Close()
		f.expect(guard.Fenced(f.ctx, conn, token(5), depositSQL), "ok")
		for _, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
			tx := must(conn.BeginTx(f.ctx, nil))
			defer tx.Rollback()
			f.expect(guard.Fenced(f.ctx, conn, token(6), depositSQL), "usage")
			f.expect(depositSQL(tx), "ok")
			f.expect(guard.Fenced(f.ctx, conn, token(4), depositSQL), "usage")
			f.expectState(10, 5)
			f.expect(end(tx), "ok")
		}
		must(conn.ExecContext(f.ctx, "BEGIN"))
		must(conn.ExecContext(f.ctx, deposit))
		f.expect(guard.Fenced(f.ctx, conn, token(6), depositSQL), "usage")
		must(conn.ExecContext(f.ctx, "ROLLBACK"))
		f.expect(guard.Fenced(f.ctx, conn, token(6), depositSQL), "ok")
		f.expectState(30, 6)
	}
	eachDatabase(t, check)
	t.Run("pgx", func(t *testing.T) {
		f := newFixture(t, "postgres")
		f.db = must(sql.Open("pgx", f.url))
		defer f.db.Close()
		check(f)
	})
	t.Run("autocommit=0", func(t *testing.T) {
		f := newFixture(t, "mysql")
		conn := must(f.open(f.url + "?autocommit=0").Conn(f.ctx))
		defer conn.Close()
		f.expect(guard.Fenced(f.ctx, conn, token(5), depositSQL), "ok")
		must(conn.ExecContext(f.ctx, deposit))
		f.expect(guard.Fenced(f.ctx, conn, token(5), depositSQL), "usage")
		f.expectState(10, 5)
	})
}

// The types of sqlx have this form.
func TestTypesThatEmbedThoseOfDatabaseSQLWork(t *testing.T) {
	type Tx struct{ *sql.Tx }
	eachDatabase(t, func(f fixture) {
		f.expect(guard.Fenced(f.ctx, &struct{ *sql.DB }{f.db}, token(5), depositSQL), "ok")
		conn := &struct{ *sql.Conn }{must(f.db.Conn(f.ctx))}
		defer conn.Close()
		f.expect(guard.Fenced(f.ctx, conn, token(5), func(tx *sql.Tx) error {
			f.expect(guard.Fenced(f.ctx, conn, token(9), depositSQL), "usage")
			f.expect(guard.RaiseMark(f.ctx, &Tx{tx}, token(6)), "ok")
			return guard.Fenced(f.ctx, struct{ *Tx }{&Tx{tx}}, token(7), depositSQL)
		}), "ok")
		tx := &Tx{must(f.db.BeginTx(f.ctx, nil))}
		f.expect(depositSQL(tx.Tx), "ok")
		f.expect(guard.RaiseMark(f.ctx, tx, token(6)), "stale")
		f.expect(tx.Commit(), "other")
		f.expectState(20, 7)
	})
}

func TestDriverSettingsDoNotChangeTheVerdict(t *testing.T) {
	check := func(f fixture) {
		fence := guard.Sequencer{Issuer: "é", Resource: "\U0001F512'?", Token: 1<<63 - 1}
		f.expect(f.deposit(fence), "ok")
		f.expect(f.deposit(fence), "ok")
		fence.Token--
		f.expect(f.deposit(fence), "stale")
		f.expect(f.deposit(fence, guard.WithTable("absent.marks")), "missing")
		f.expectState(20, 1<<63-1)
	}
	for _, setting := range []string{"clientFoundRows=true", "interpolateParams=true", "charset=latin1", "autocommit=0"} {
		t.Run(setting, func(t *testing.T) {
			f := newFixture(t, "mysql")
			f.db = f.open(f.url + "?" + setting)
			check(f)
		})
	}
	for _, mode := range []string{"cache_statement", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) {
			f := newFixture(t, "postgres")
			f.db = must(sql.Open("pgx", f.url+"?default_query_exec_mode="+mode))
			defer f.db.Close()
			check(f)
		})
	}
}

func TestSmallTokenIsNoErrorCode(t *testing.T) {
	eachDatabase(t, func(f fixture) {
		fence := guard.Sequencer{Issuer: "Error 1146", Resource: "Error 1020", Token: 40001}
		f.expect(f.deposit(fence), "ok")
		for _, fence.Token = range []int64{1020, 1146, 1213, 1305, 1690} {
			f.expectRequired(f.deposit(append(group(1), fence)), 40001)
		}
	})
}

func TestTableCanHaveASchemaAndAnyName(t *testing.T) {
	eachDatabase(t, func(f fixture) {
		schema := map[string]string{"postgres": "public", "mysql": f.url[strings.LastIndex(f.url, "/")+1:], "sqlite": "main"}
		table := schema[f.scheme] + ".Order"
		f.expect(f.deposit(token(5), guard.WithTable(table)), "missing")
		f.exec(must(guard.CreateMarksSQL(dialects[f.scheme], table)))
		f.expect(f.deposit(token(5), guard.WithTable(table)), "ok")
		f.expect(f.deposit(token(4), guard.WithTable(table)), "stale")
		f.expectState(10, 0)
	})
}

func TestLockTimeoutEndsTheTransaction(t *testing.T) {
	f := newFixture(t, "mysql") // It would undo only the statement.
	f.expect(guard.Fenced(f.ctx, f.db, token(5), func(*sql.Tx) error {
		tx := must(f.open(f.url+"?innodb_lock_wait_timeout=0").BeginTx(f.ctx, nil))
		f.expect(depositSQL(tx), "ok")
		f.expect(guard.RaiseMark(f.ctx, tx, token(6)), "other")
		f.expect(guard.RaiseMark(f.ctx, tx, token(6)), "usage")
		f.expect(tx.Commit(), "other")
		return nil
	}), "ok")
	f.expectState(0, 5)
}

func TestBlockReportsADeadlockThatItsWorkIgnores(t *testing.T) {
	f := newFixture(t, "mysql")
	other := must(f.db.BeginTx(f.ctx, nil))
	defer other.Rollback()
	f.expect(guard.RaiseMark(f.ctx, other, group(1, 1, 1, 1, 1, 1, 1, 1)), "ok") // InnoDB keeps the larger transaction.
	f.expect(depositSQL(other), "ok")
	f.expect(guard.Fenced(f.ctx, f.db, token(5), func(tx *sql.Tx) error {
		raised := make(chan error, 1)
		go func() { raised <- guard.RaiseMark(f.ctx, other, token(6)) }()
		f.awaitWaiters(1)
		f.expect(depositSQL(tx), "other")
		return <-raised
	}), "usage")
	f.expectState(0, 0)
}

func TestMariaDBsOwnCheckIsAnOldSnapshot(t *testing.T) {
	f := newFixture(t, "mysql")
	tx := must(f.open(f.url+"?innodb_snapshot_isolation=ON").BeginTx(f.ctx, nil))
	f.expect(tx.QueryRow("SELECT balance FROM accounts").Scan(new(int64)), "ok")
	f.expect(f.deposit(token(5)), "ok")
	f.expect(guard.RaiseMark(f.ctx, tx, token(6)), "snapshot")
}

func TestTableIsTheDocumentedOne(t *testing.T) {
	page := string(must(os.ReadFile("../../../docs/reference/sql.md")))
	for name, dialect := range map[string]guard.Dialect{"postgresql": guard.PostgreSQL, "mysql": guard.MySQL, "sqlite": guard.SQLite} {
		documented := codeBlocks(page, "sql marks "+name)[0]
		if got := must(guard.CreateMarksSQL(dialect, "")); got != documented[strings.Index(documented, "CREATE"):] {
			t.Errorf("got %s, want %s", got, documented)
		}
	}
}

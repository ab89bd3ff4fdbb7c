// Set DATABASE_URL to a PostgreSQL database, and run `go test` here.
package tickets

import (
	"crypto/rand"
	"database/sql"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/examples/internal/postgres"
	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
)

// A fixture has a task whose sender has detached its lock.
type fixture struct {
	*testing.T
	cluster *fenceposttest.MemoryCluster
	client  *fencepost.Client
	db      *sql.DB
	task    *Task
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// withTask runs a test in a new schema, and with a fake clock.
func withTask(t *testing.T, test func(fixture)) {
	schema := "tickets_" + strings.ToLower(rand.Text())
	t.Setenv("PGOPTIONS", "-c search_path="+schema)
	synctest.Test(t, func(t *testing.T) {
		db, cluster := must(postgres.Open()), fenceposttest.NewIsolatedClusterWithIssuer("dev")
		defer db.Close()
		defer cluster.Close()
		must(db.Exec("CREATE SCHEMA " + schema + "; CREATE TABLE done_tasks (id text PRIMARY KEY); CREATE TABLE results ();" +
			must(guard.CreateMarksSQL(guard.PostgreSQL, ""))))
		defer db.Exec("DROP SCHEMA " + schema + " CASCADE")
		client := cluster.Client()
		ticket := must(must(client.Lock(t.Context(), "r")).Detach(t.Context(), 10*time.Minute))
		test(fixture{t, cluster, client, db, &Task{"task-1", "r", ticket}})
	})
}

func succeed(tx *sql.Tx) error {
	_, err := tx.Exec("INSERT INTO results DEFAULT VALUES")
	return err
}

func fail(*sql.Tx) error { return io.EOF }

func (f fixture) run(task *Task, isLast bool, work func(*sql.Tx) error, want error) {
	f.Helper()
	if err := task.Run(f.Context(), f.client, f.db, isLast, work); !errors.Is(err, want) {
		f.Errorf("got %v, want %v", err, want)
	}
}

func (f fixture) expect(results int, isLocked bool) {
	f.Helper()
	var got int
	err := f.db.QueryRow("SELECT COUNT(*) FROM results").Scan(&got)
	if state := must(f.client.Inspect(f.Context(), "r")); err != nil || got != results || (state.Token != 0) != isLocked {
		f.Errorf("got %d results and the lock %+v: %v", got, state, err)
	}
}

func TestRetryKeepsTheLock(t *testing.T) {
	withTask(t, func(f fixture) {
		f.run(f.task, false, fail, io.EOF)
		f.expect(0, true)
		f.run(f.task, false, succeed, nil)
		f.expect(1, false)
	})
}

func TestLastFailureReleasesTheLock(t *testing.T) {
	withTask(t, func(f fixture) {
		f.run(f.task, true, fail, io.EOF)
		f.expect(0, false)
	})
}

func TestDuplicateDoesNotRepeatTheWork(t *testing.T) {
	withTask(t, func(f fixture) {
		duplicate := *f.task
		f.run(f.task, false, func(tx *sql.Tx) error {
			f.run(&duplicate, false, succeed, fencepost.ErrNotAcquired)
			return succeed(tx)
		}, nil)
		f.run(&duplicate, false, succeed, nil)
		f.expect(1, false)
	})
}

func TestTaskSurvivesAKilledWorker(t *testing.T) {
	withTask(t, func(f fixture) {
		// The ticket is used, and nothing renews the worker's lease of 30 s.
		must(must(f.client.ResumeLock(f.Context(), f.task.Ticket)).Detach(f.Context(), 30*time.Second))
		f.run(f.task, false, succeed, nil)
		f.expect(1, false)
	})
}

func TestTaskSurvivesAnOutageAndALoss(t *testing.T) {
	withTask(t, func(f fixture) {
		ticket := f.task.Ticket
		f.cluster.SetAvailable(false)
		if err := f.task.Run(f.Context(), f.client, f.db, false, succeed); !fencepost.IsTemporary(err) || f.task.Ticket != ticket {
			f.Errorf("the outage gave %v and the ticket %s", err, f.task.Ticket)
		}
		f.cluster.SetAvailable(true)
		f.run(f.task, false, func(tx *sql.Tx) error {
			defer f.cluster.Revoke("r")
			return succeed(tx)
		}, fencepost.ErrLost)
		f.run(f.task, false, succeed, nil)
		f.expect(1, false)
	})
}

func TestREADMEShowsThisCode(t *testing.T) {
	read := func(file string) string { return strings.ReplaceAll(string(must(os.ReadFile(file))), "\r", "") }
	_, code, _ := strings.Cut(read("task.go"), "// A Task is what the queue stores.\n")
	if code == "" || !strings.Contains(read("../../README.md"), "```go\n"+code+"```") {
		t.Errorf("the README lacks:\n%s", code)
	}
}

// Package tickets runs a background task under the lock that its sender has detached. It needs PostgreSQL, with the
// table of marks and done_tasks (id text PRIMARY KEY).
package tickets

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
)

// A Task is what the queue stores.
type Task struct{ ID, Resource, Ticket string }

// Run makes one attempt. After an error, queue the task again with its current Ticket, unless isLast is set.
func (t *Task) Run(ctx context.Context, client *fencepost.Client, db *sql.DB, isLast bool, work func(*sql.Tx) error) error {
	attempt := func(held context.Context, lease *fencepost.Lease) error {
		err := guard.Fenced(held, db, lease, func(tx *sql.Tx) error {
			// This record commits with the work. If it exists, an earlier delivery has done the task.
			result, err := tx.ExecContext(held, "INSERT INTO done_tasks VALUES ($1) ON CONFLICT DO NOTHING", t.ID)
			if err != nil {
				return err
			}
			if added, err := result.RowsAffected(); err != nil || added == 0 {
				return err
			}
			return work(tx)
		}, guard.WithIssuer("dev"))
		if err != nil && !isLast { // The old ticket is used, so keep the lock under a new one.
			if ticket, err := lease.Detach(ctx, 10*time.Minute); err == nil {
				t.Ticket = ticket
			}
		}
		return err
	}
	err := client.Resume(ctx, t.Ticket, attempt)
	if errors.Is(err, fencepost.ErrTicketRefused) {
		return client.Hold(ctx, t.Resource, attempt, fencepost.WithWait(time.Minute))
	}
	return err
}

package guard

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// A transaction is what the table of marks needs from a stack.
type transaction interface {
	// exec returns the number of changed rows.
	exec(ctx context.Context, query string, args ...any) (int64, error)
	row(ctx context.Context, query string, args ...any) scanner
	// preparesEachTime reports whether parameters are known to cost a round trip in PostgreSQL.
	preparesEachTime() bool
}

type scanner interface{ Scan(dest ...any) error }

var (
	errNoTransaction = fmt.Errorf("%w: a mark protects only the transaction that raises it; pass one, or use the block form, which begins one", ErrTransaction)
	errEnded         = fmt.Errorf("%w: it has already ended, by a commit, a rollback or an error that was ignored; return errors, and let its owner end it", ErrTransaction)
	errConnInUse     = fmt.Errorf("%w: the connection is in one already; pass that transaction instead", ErrTransaction)
	errNilDB         = &InvalidError{"db", "must not be nil"}
)

func checkWork[T any](work func(T) error) error {
	if work == nil {
		return &InvalidError{"work", "must not be nil"}
	}
	return nil
}

// run calls the work of a block. It fails if ctx has ended, so that the owner of the transaction rolls back.
func run[T any](ctx context.Context, tx T, work func(T) error) error {
	err := work(tx)
	return cmp.Or(err, ctx.Err())
}

// own raises the marks and calls work, in a transaction that the block has begun and will commit.
func (m marks) own(ctx context.Context, tx transaction, work func() error) error {
	// MySQL ends a transaction at a deadlock or a schema change, and still accepts its COMMIT. A
	// savepoint ends with its transaction, and so shows this.
	//
	// It precedes the marks: with several primaries, a savepoint after them can make the server forget
	// that it has rolled back. Never roll back to it, which would undo the marks.
	hasSavepoint := m.dialect == MySQL
	if hasSavepoint {
		if _, err := tx.exec(ctx, "SAVEPOINT fencepost_block"); err != nil {
			return explainEnd(ctx, err)
		}
	}
	if err := m.raise(ctx, tx); err != nil {
		return explainEnd(ctx, err)
	}
	if err := work(); err != nil || !hasSavepoint {
		return err
	}
	_, err := tx.exec(ctx, "RELEASE SAVEPOINT fencepost_block")
	if err != nil && hasMySQLCode(err, mysqlNoSavepoint) {
		return fmt.Errorf("%w; its later writes were not fenced", errEnded)
	}
	return explainEnd(ctx, err)
}

// explainEnd adds the reason to [sql.ErrTxDone], and returns other errors unchanged.
func explainEnd(ctx context.Context, err error) error {
	if errors.Is(err, sql.ErrTxDone) {
		return fmt.Errorf("%w: %w", cmp.Or(ctx.Err(), errEnded), err)
	}
	return err
}

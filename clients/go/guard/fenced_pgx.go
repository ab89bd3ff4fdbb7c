package guard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"time"
)

// These interfaces describe the types of pgx v5, so that this module does not depend on it. The
// compiler infers all type arguments.
type (
	// pgxDB is a *pgxpool.Pool, a *pgxpool.Conn, a *pgx.Conn or a pgx.Tx.
	pgxDB[Tx any] interface {
		Begin(context.Context) (Tx, error)
	}
	// pgxTx is pgx.Tx.
	pgxTx[Conn, Tag, Row any] interface {
		pgxStatements[Tag, Row]
		Commit(context.Context) error
		Rollback(context.Context) error
		Conn() Conn
	}
	// pgxConn is *pgx.Conn.
	pgxConn[Wire any] interface {
		PgConn() Wire
		Close(context.Context) error
	}
	// pgxWire is *pgconn.PgConn.
	pgxWire interface{ TxStatus() byte }
	// pgxTag is pgconn.CommandTag.
	pgxTag interface{ RowsAffected() int64 }

	pgxStatements[Tag, Row any] interface {
		Exec(ctx context.Context, query string, args ...any) (Tag, error)
		QueryRow(ctx context.Context, query string, args ...any) Row
	}
)

const (
	// pgxIdle is the status of a connection that is in no transaction.
	pgxIdle = 'I'
	// rollbackTimeout limits a rollback, which must also run after the caller's context has ended.
	// pgx then closes the connection, which rolls back too.
	rollbackTimeout = 5 * time.Second
)

// FencedPgx is [Fenced] for pgx v5, and work takes a pgx.Tx. It begins a transaction on a pool or a
// connection. It joins a pgx.Tx, also a nested one, and makes no savepoint.
//
// If it cannot raise the marks in a pgx.Tx, the outermost transaction fails, as in [RaiseMarkPgx].
func FencedPgx[Tx pgxTx[Conn, Tag, Row], Conn pgxConn[Wire], Wire pgxWire, Tag pgxTag, Row scanner](
	ctx context.Context, db pgxDB[Tx], fence Fence, work func(tx Tx) error, options ...Option,
) error {
	if isNil(db) {
		return errNilDB
	}
	m, err := newPgxMarks(fence, options)
	err = cmp.Or(checkWork(work), err)
	if tx, ok := db.(Tx); ok {
		if err := joinPgx(ctx, tx, m, err); err != nil {
			return err
		}
		return run(ctx, tx, work)
	}
	if err != nil {
		return err
	}
	// PostgreSQL only warns of a second BEGIN, and the block would commit the caller's transaction.
	conn, isConn := db.(pgxConn[Wire])
	if pooled, ok := db.(interface{ Conn() Conn }); ok {
		conn, isConn = pooled.Conn(), true
	}
	if isConn && conn.PgConn().TxStatus() != pgxIdle {
		return errConnInUse
	}

	tx, err := db.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
		defer cancel()
		_ = tx.Rollback(ctx)
	}()
	if err := m.own(ctx, pgxTransaction[Tag, Row]{tx}, func() error { return run(ctx, tx, work) }); err != nil {
		return err
	}
	if tx.Conn().PgConn().TxStatus() == pgxIdle {
		return errEnded
	}
	return tx.Commit(ctx)
}

// RaiseMarkPgx is [RaiseMark] for pgx v5. tx must be a pgx.Tx that is not nested, because a rollback
// to the savepoint would undo the marks. Anything else gets [ErrTransaction].
//
// After any error, the transaction has lost its writes and locks, and its statements and its commit
// fail. The caller must still end it.
func RaiseMarkPgx[Tx pgxTx[Conn, Tag, Row], Conn pgxConn[Wire], Wire pgxWire, Tag pgxTag, Row scanner](
	ctx context.Context, tx pgxDB[Tx], fence Fence, options ...Option,
) error {
	if isNil(tx) {
		return errNilDB
	}
	open, ok := tx.(Tx)
	if !ok {
		return errNoTransaction
	}
	m, err := newPgxMarks(fence, options)
	if isNestedPgx(typeOf(unwrap(tx, "Tx"))) {
		err = fmt.Errorf("%w: a rollback of this nested transaction would undo the mark; raise it in the outermost one, or use FencedPgx", ErrTransaction)
	}
	return joinPgx(ctx, open, m, err)
}

// unknownPgxTypes has the types that isNestedPgx has warned of.
var unknownPgxTypes sync.Map

// isNestedPgx reads the name of a private type, which alone shows that a transaction is nested.
func isNestedPgx(tx reflect.Type) bool {
	nested := strings.Contains(tx.Name(), "NestedTx")
	if name := tx.String(); !nested && name != "pgx.dbTx" && name != "pgxpool.Tx" {
		if _, warned := unknownPgxTypes.LoadOrStore(tx, nil); !warned {
			slog.Warn("fencepost: RaiseMarkPgx cannot see whether a transaction of this type is nested; use FencedPgx", "type", name)
		}
	}
	return nested
}

func newPgxMarks(fence Fence, options []Option) (marks, error) {
	m, err := newMarks(PostgreSQL, fence, options)
	m.dialect = PostgreSQL
	return m, err
}

// pgxAbort replaces the transaction with one that has failed. A nested pgx.Tx cannot roll back the
// outermost one, and a failed statement alone could be undone by a rollback to a savepoint.
const pgxAbort = "ROLLBACK; BEGIN; SELECT CAST('fencepost: the guard has refused this transaction' AS integer)"

// joinPgx raises the marks, unless the arguments were invalid. After an error, it aborts the transaction.
func joinPgx[Tx pgxTx[Conn, Tag, Row], Conn pgxConn[Wire], Wire pgxWire, Tag pgxTag, Row scanner](
	ctx context.Context, tx Tx, m marks, err error,
) error {
	if err == nil && tx.Conn().PgConn().TxStatus() == pgxIdle {
		err = errEnded
	}
	if err == nil {
		err = m.raise(ctx, pgxTransaction[Tag, Row]{tx})
	}
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()
	if _, failure := tx.Exec(ctx, pgxAbort); sqlState(failure) == "" {
		// The server has not received it. With unread rows, a connection can only be closed. It
		// must stay open if tx has ended, because its pool may have passed it on.
		// Only an error of the connection has this method, as in pgconn.SafeToRetry.
		var unsent interface{ SafeToRetry() bool }
		if errors.As(failure, &unsent) || failure != nil && strings.Contains(failure.Error(), "conn busy") {
			_ = tx.Conn().Close(ctx)
		} else {
			_ = tx.Rollback(ctx)
		}
	}
	return err
}

type pgxTransaction[Tag pgxTag, Row scanner] struct{ tx pgxStatements[Tag, Row] }

func (t pgxTransaction[Tag, Row]) exec(ctx context.Context, query string, args ...any) (int64, error) {
	tag, err := t.tx.Exec(ctx, query, args...)
	return tag.RowsAffected(), err
}

func (t pgxTransaction[Tag, Row]) row(ctx context.Context, query string, args ...any) scanner {
	return t.tx.QueryRow(ctx, query, args...)
}

func (pgxTransaction[Tag, Row]) preparesEachTime() bool { return false }

package guard

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"reflect"
	"strings"
)

// Fenced runs work in a transaction that first raises the marks of the fence. If a newer holder has
// committed, work does not run, and [errors.As] finds a [*StaleError]. Only what work writes through
// tx is protected: a statement on db uses another connection.
//
// With a [*sql.DB] or a [*sql.Conn], Fenced begins the transaction and commits it. It rolls back if
// work fails or panics, or if ctx ends. A connection that is in a transaction gets [ErrTransaction].
//
// With a [*sql.Tx], Fenced is [RaiseMark] followed by work, and the caller ends the transaction.
// Use this to choose an isolation level. db may also embed one of these types, as those of sqlx do.
//
// Errors of work are returned unchanged. If the fence has several resources, a [*GroupError] wraps the
// refusal, so a type assertion misses it. See also [ForeignTokenError], [ErrOldSnapshot],
// [ErrMissingTable] and [ErrTransaction].
func Fenced(ctx context.Context, db DB, fence Fence, work func(tx *sql.Tx) error, options ...Option) error {
	if isNil(db) {
		return errNilDB
	}
	m, err := newMarks(dialectOf(db), fence, options)
	err = cmp.Or(checkWork(work), err)
	if tx, ok := unwrap(db, "Tx").(*sql.Tx); ok {
		if err := joinSQL(ctx, tx, m, err); err != nil {
			return err
		}
		return run(ctx, tx, work)
	}
	pool, ok := db.(sqlBeginner)
	if !ok {
		return refuseUnknown(db)
	} else if err != nil {
		return err
	}
	return reserve(ctx, db, m.dialect, func() error {
		tx, err := pool.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := m.own(ctx, sqlTransaction{tx}, func() error { return run(ctx, tx, work) }); err != nil {
			return err
		}
		return explainEnd(ctx, tx.Commit())
	})
}

// RaiseMark raises the marks of the fence, which protects the rest of a transaction. Call it before
// the first read. tx must be a [*sql.Tx] or embed one; a pool or a connection gets [ErrTransaction].
//
// After any error, RaiseMark has rolled the transaction back. It cannot see savepoints: a rollback
// to an earlier one undoes the marks.
func RaiseMark(ctx context.Context, tx DB, fence Fence, options ...Option) error {
	if isNil(tx) {
		return errNilDB
	}
	switch tx := unwrap(tx, "Tx").(type) {
	case *sql.Tx:
		m, err := newMarks(dialectOf(tx), fence, options)
		return joinSQL(ctx, tx, m, err)
	case sqlBeginner:
		return errNoTransaction
	}
	return refuseUnknown(tx)
}

// refuseUnknown rolls back a type that hides a transaction, so that it cannot commit unfenced.
func refuseUnknown(db DB) error {
	if tx, ok := db.(driver.Tx); ok {
		_ = tx.Rollback()
	}
	return &InvalidError{"db", fmt.Sprintf("must be a *sql.DB, *sql.Conn or *sql.Tx, or embed one, not %T", db)}
}

type sqlBeginner interface {
	BeginTx(context.Context, *sql.TxOptions) (*sql.Tx, error)
}

// joinSQL raises the marks, unless the arguments were invalid. After an error, it rolls back.
func joinSQL(ctx context.Context, tx *sql.Tx, m marks, err error) error {
	if err == nil {
		err = m.raise(ctx, sqlTransaction{tx})
	}
	if err != nil {
		_ = tx.Rollback() // Even if this fails, tx refuses all further calls.
	}
	return explainEnd(ctx, err)
}

// sqlStatements is a *sql.Tx, or the ConnPool of GORM.
type sqlStatements interface {
	DB
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

type sqlTransaction struct{ tx sqlStatements }

func (t sqlTransaction) exec(ctx context.Context, query string, args ...any) (int64, error) {
	result, err := t.tx.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func (t sqlTransaction) row(ctx context.Context, query string, args ...any) scanner {
	return t.tx.QueryRowContext(ctx, query, args...)
}

func (t sqlTransaction) preparesEachTime() bool { return driverPackage(t.tx) == pqPackage }

const pqPackage = "github.com/lib/pq"

// dialectOf recognizes a driver by the path of its package, and otherwise returns 0.
func dialectOf(db any) Dialect {
	switch path := driverPackage(db); {
	case path == pqPackage, strings.HasPrefix(path, "github.com/jackc/pgx/"):
		return PostgreSQL
	case path == "github.com/go-sql-driver/mysql":
		return MySQL
	case strings.Contains(path, "sqlite"):
		return SQLite
	}
	return 0
}

// driverPackage returns "" if db does not show its driver.
func driverPackage(db any) string {
	pool, ok := poolOf(db).(interface{ Driver() driver.Driver })
	if !ok || isNil(pool) || pool.Driver() == nil {
		return ""
	}
	return typeOf(pool.Driver()).PkgPath()
}

// poolOf returns the *sql.DB of a transaction or a connection, and otherwise db itself.
func poolOf(db any) any {
	db = unwrap(unwrap(db, "Tx"), "Conn")
	switch db.(type) {
	case *sql.Tx, *sql.Conn:
		// Only a private field leads to their pool. If a release of Go removes it, callers need WithDialect.
		if pool := reflect.ValueOf(db).Elem().FieldByName("db"); pool.IsValid() && pool.Type() == reflect.TypeFor[*sql.DB]() {
			return (*sql.DB)(pool.UnsafePointer())
		}
	}
	return db
}

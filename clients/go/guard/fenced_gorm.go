package guard

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
)

// gormDB describes *gorm.DB, so that this module does not depend on GORM. An interface cannot
// describe fields, so the adapter reads exported ones by reflection.
type gormDB[Self any] interface {
	WithContext(context.Context) Self
	Scopes(...func(Self) Self) Self
	Transaction(func(Self) error, ...*sql.TxOptions) error
	Rollback() Self
	// AddError(nil) returns the session's error.
	AddError(error) error
	// Name returns the name of the dialect.
	Name() string
}

// FencedGORM is [Fenced] for a *gorm.DB. It joins the transaction of db, also a nested one, and
// makes no savepoint. If there is none, it begins one. tx has the context ctx, and the values
// that only the context of db has.
//
// The guard's statements do not pass GORM's callbacks or its logger. A DryRun session gets
// [ErrTransaction].
func FencedGORM[GormDB gormDB[GormDB]](ctx context.Context, db GormDB, fence Fence, work func(tx GormDB) error, options ...Option) error {
	if isNil(db) {
		return errNilDB
	}
	if session, ok := exported(exported(db, "Statement"), "Context").(context.Context); ok {
		ctx = sessionContext{ctx, context.WithoutCancel(session)}
	}
	// A new session, such as that of a hook, discards the table and conditions of its parent at the
	// next chained call. WithContext alone would keep them.
	db = db.Scopes().WithContext(ctx)
	pool, m, err := inspectGORM(db, fence, options)
	err = cmp.Or(checkWork(work), err)
	if _, ok := pool.(driver.Tx); ok {
		if err := joinGORM(ctx, db, pool, m, err); err != nil {
			return err
		}
		return runGORM(ctx, db, work)
	}
	if err != nil {
		return err
	}
	var blockErr error
	err = reserve(ctx, pool, m.dialect, func() error {
		return db.Transaction(func(tx GormDB) error {
			blockErr = m.own(ctx, sqlTransaction{gormPool(tx)}, func() error { return runGORM(ctx, tx, work) })
			return blockErr
		})
	})
	return cmp.Or(blockErr, explainEnd(ctx, err))
}

// A sessionContext adds the values of a session's context, such as the tenant that a plug-in reads.
type sessionContext struct {
	context.Context
	session context.Context
}

func (c sessionContext) Value(key any) any {
	if value := c.Context.Value(key); value != nil {
		return value
	}
	return c.session.Value(key)
}

// runGORM also fails if work has left an error in tx. Such a session skips its statements, but GORM
// would commit it.
func runGORM[GormDB gormDB[GormDB]](ctx context.Context, tx GormDB, work func(GormDB) error) error {
	if err := run(ctx, tx, work); err != nil {
		return err
	}
	return explainEnd(ctx, tx.AddError(nil))
}

// RaiseMarkGORM is [RaiseMark] for a *gorm.DB from Transaction or Begin. Any other gets
// [ErrTransaction]. It cannot see that a transaction is nested: use [FencedGORM] there.
func RaiseMarkGORM[GormDB gormDB[GormDB]](ctx context.Context, tx GormDB, fence Fence, options ...Option) error {
	if isNil(tx) {
		return errNilDB
	}
	tx = tx.WithContext(ctx)
	pool, m, err := inspectGORM(tx, fence, options)
	if _, ok := pool.(driver.Tx); !ok {
		return cmp.Or(err, errNoTransaction)
	}
	return joinGORM(ctx, tx, pool, m, err)
}

// inspectGORM returns the pool or transaction of db, even if the arguments are invalid.
func inspectGORM[GormDB gormDB[GormDB]](db GormDB, fence Fence, options []Option) (sqlStatements, marks, error) {
	dialect := map[string]Dialect{"postgres": PostgreSQL, "mysql": MySQL, "sqlite": SQLite}[db.Name()]
	m, err := newMarks(dialect, fence, options)
	pool := gormPool(db)
	switch dryRun, known := exported(db, "DryRun").(bool); {
	case db.AddError(nil) != nil:
		err = db.AddError(nil)
	case pool == nil || !known || exported(exported(db, "Statement"), "Context") == nil:
		err = &InvalidError{"db", "must be a *gorm.DB with a connection"}
	case dryRun:
		err = fmt.Errorf("%w: a DryRun session cannot raise a mark; pass one that runs its statements", ErrTransaction)
	}
	return pool, m, err
}

// joinGORM raises the marks, unless the arguments were invalid. After an error, it rolls back the
// outermost transaction.
func joinGORM[GormDB gormDB[GormDB]](ctx context.Context, db GormDB, tx sqlStatements, m marks, err error) error {
	if err == nil {
		err = m.raise(ctx, sqlTransaction{tx})
	}
	if err != nil {
		db.Rollback()
	}
	return explainEnd(ctx, err)
}

// gormPool returns db.Statement.ConnPool, or nil. Like GORM, callers recognize a transaction by its
// methods Commit and Rollback.
func gormPool(db any) sqlStatements {
	pool := exported(exported(db, "Statement"), "ConnPool")
	// With PrepareStmt, GORM would prepare the guard's statements again in each transaction.
	for !isNil(pool) && typeOf(pool).Name() == "PreparedStmtTX" {
		pool = exported(pool, "Tx")
	}
	statements, _ := pool.(sqlStatements)
	return statements
}

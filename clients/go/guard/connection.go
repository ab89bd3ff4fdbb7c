package guard

import (
	"context"
	"database/sql"
	"reflect"
	"strings"
	"sync"
)

// This file keeps a block from beginning its transaction on a *sql.Conn that already has one. database/sql allows
// that. MySQL then commits the first transaction, and PostgreSQL continues it, so that the block would commit it.

// reserved has each *sql.Conn that is in a block, or about to begin one.
var reserved sync.Map

// reserve runs a block, unless db is a connection in a transaction. It leaves such a transaction as it is.
func reserve(ctx context.Context, db DB, dialect Dialect, block func() error) error {
	// With PrepareStmt, GORM embeds the connection as ConnPool.
	conn, ok := unwrap(unwrap(db, "ConnPool"), "Conn").(*sql.Conn)
	if !ok {
		return block()
	}
	if _, taken := reserved.LoadOrStore(conn, nil); taken {
		return errConnInUse
	}
	defer reserved.Delete(conn)
	if open, err := inTransaction(ctx, conn, dialect); open {
		return errConnInUse
	} else if err != nil {
		return err
	}
	return block()
}

const (
	// The two times are equal only in a transaction's first statement. Without arguments, drivers send it as one message.
	probePostgreSQL = "SELECT WHERE statement_timestamp() <> transaction_timestamp()"
	// Each server runs one half, which fails in a transaction and otherwise changes nothing. Only MariaDB has the
	// variable in_transaction.
	probeMySQL = "/*M! SELECT ~0 + @@in_transaction */ /*!80000 SET @@transaction_read_only = @@transaction_read_only */"

	postgresFailedTransaction = "25P02"
)

func inTransaction(ctx context.Context, conn *sql.Conn, dialect Dialect) (bool, error) {
	if status := pgxStatus(conn); status != 0 {
		return status != pgxIdle, nil
	}
	statements := sqlTransaction{conn}
	switch dialect {
	case PostgreSQL:
		count, err := statements.exec(ctx, probePostgreSQL)
		return count > 0 || sqlState(err) == postgresFailedTransaction, err
	case MySQL:
		_, err := statements.exec(ctx, probeMySQL)
		return err != nil && hasMySQLCode(err, mysqlOverflow, mysqlInTransaction), err
	}
	// SQLite itself refuses a second BEGIN. A deferred transaction takes no lock.
	if _, err := statements.exec(ctx, "BEGIN"); err != nil {
		return strings.Contains(err.Error(), "within a transaction"), err
	}
	_, err := statements.exec(context.WithoutCancel(ctx), "ROLLBACK")
	return false, err
}

// pgxStatus returns the last status that the server has sent to pgx, which saves a round trip. It is 0 for other drivers.
func pgxStatus(conn *sql.Conn) (status byte) {
	// If the connection is closed, the next statement reports that.
	_ = conn.Raw(func(driverConn any) error {
		pgxConn := resultOf(reflect.ValueOf(driverConn).MethodByName("Conn"))
		if isNil(pgxConn) {
			return nil
		}
		if wire, ok := resultOf(reflect.ValueOf(pgxConn).MethodByName("PgConn")).(pgxWire); ok {
			status = wire.TxStatus()
		}
		return nil
	})
	return status
}

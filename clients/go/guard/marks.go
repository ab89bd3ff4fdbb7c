package guard

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const defaultTable = "fencing_marks"

// marks is a table of marks, with the tokens that one call presents to it. The table and its
// statements are the same in all languages: see "A table of marks" in docs/reference/sql.md.
type marks struct {
	dialect       Dialect
	table, issuer string
	sequencers    []Sequencer
}

var createMarks = map[Dialect]string{
	PostgreSQL: `CREATE TABLE IF NOT EXISTS %s (
    "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
    "issuer" text COLLATE "C" NOT NULL,
    "token" bigint NOT NULL CHECK ("token" > 0)
);`,
	MySQL: "CREATE TABLE IF NOT EXISTS %s (\n" +
		"    `resource` VARBINARY(640) NOT NULL PRIMARY KEY,\n" +
		"    `issuer` VARBINARY(320) NOT NULL,\n" +
		"    `token` BIGINT NOT NULL CHECK (`token` >= 0),\n" +
		"    `admissions` BIGINT NOT NULL\n" +
		") ENGINE=InnoDB",
	SQLite: `CREATE TABLE IF NOT EXISTS %s (
    "resource" TEXT NOT NULL PRIMARY KEY,
    "issuer" TEXT NOT NULL,
    "token" INTEGER NOT NULL CHECK ("token" > 0)
) STRICT, WITHOUT ROWID`,
}

// CreateMarksSQL returns the statement that creates a table of marks, for migrations and tests. An
// empty name means "fencing_marks".
func CreateMarksSQL(dialect Dialect, table string) (string, error) {
	m := marks{dialect: dialect, table: cmp.Or(table, defaultTable)}
	if err := cmp.Or(checkDialect("dialect", dialect), checkTableName("table", m.table)); err != nil {
		return "", err
	}
	return m.sql(createMarks[dialect]), nil
}

// sql puts the name of the table into a statement.
func (m marks) sql(format string) string {
	quote := `"`
	if m.dialect == MySQL {
		quote = "`"
	}
	return fmt.Sprintf(format, syntax{quote: quote}.quoted(m.table))
}

// raise raises all marks, and locks them until the transaction ends.
func (m marks) raise(ctx context.Context, tx transaction) error {
	raise := m.upsert
	if m.dialect == MySQL {
		if err := m.lockRows(ctx, tx); err != nil {
			return m.translate(err)
		}
		raise = m.raiseLocked
	}
	for _, s := range m.sequencers {
		count, err := raise(ctx, tx, s)
		if err == nil && count == 1 {
			continue
		}
		if err != nil && !(m.dialect == SQLite && refusedByTrigger.MatchString(err.Error())) {
			return m.translate(err)
		}
		return m.refusal(ctx, tx, s, err)
	}
	return nil
}

func (m marks) upsert(ctx context.Context, tx transaction, s Sequencer) (int64, error) {
	values := "?, ?, ?"
	if m.dialect == PostgreSQL {
		values = "$1, $2, $3"
	}
	return tx.exec(ctx, m.sql("INSERT INTO %s AS mark (resource, issuer, token) VALUES ("+values+")"+
		" ON CONFLICT (resource) DO UPDATE SET token = excluded.token"+
		" WHERE mark.issuer = excluded.issuer AND mark.token <= excluded.token"), s.Resource, s.Issuer, s.Token)
}

// lockRows locks the rows of all marks in MySQL, and creates those that are missing. It comes
// before any read: that takes the snapshot, which would grow old during the wait for a later mark.
func (m marks) lockRows(ctx context.Context, tx transaction) error {
	insert := m.sql("INSERT INTO %s (resource, issuer, token, admissions) VALUES (?, ?, 0, 0) ON DUPLICATE KEY UPDATE resource = resource")
	for _, s := range m.sequencers {
		if _, err := tx.exec(ctx, insert, s.Resource, s.Issuer); err != nil {
			return err
		}
	}
	return nil
}

// raiseLocked reads a row's count of admissions from the transaction's snapshot, and raises the
// mark if that count is current. The count also makes an equal token change the row.
func (m marks) raiseLocked(ctx context.Context, tx transaction, s Sequencer) (int64, error) {
	var admissions int64
	err := tx.row(ctx, m.sql("SELECT admissions FROM %s WHERE resource = ?"), s.Resource).Scan(&admissions)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil // The row is newer than the snapshot.
	} else if err != nil {
		return 0, err
	}
	return tx.exec(ctx, m.sql("UPDATE %s SET token = ?, admissions = admissions + 1"+
		" WHERE resource = ? AND issuer = ? AND token <= ? AND admissions = ?"), s.Token, s.Resource, s.Issuer, s.Token, admissions)
}

// refusal reads why the mark was not raised, and never returns nil. The cause is the error of a trigger, or nil.
func (m marks) refusal(ctx context.Context, tx transaction, s Sequencer, cause error) error {
	placeholder := "?"
	if m.dialect == PostgreSQL {
		placeholder = "$1"
	}
	var issuer string
	var token int64
	read := m.sql("SELECT issuer, token FROM %s WHERE resource = " + placeholder + syntaxes[m.dialect].lock)
	switch err := tx.row(ctx, read, s.Resource).Scan(&issuer, &token); {
	case err != nil && !errors.Is(err, sql.ErrNoRows):
		return m.translate(err)
	case err == nil && issuer != s.Issuer:
		return &ForeignTokenError{Presented: s.Issuer, Expected: issuer}
	case err == nil && token > s.Token:
		return &StaleError{Presented: s.Token, Required: token}
	case err == nil && m.dialect == MySQL:
		return ErrOldSnapshot
	}
	return m.translate(cmp.Or(cause, errors.New("the token is not stale, but no row changed; look for a trigger or policy that suppresses the write")))
}

// The guard imports no driver, and only the drivers for PostgreSQL have a common method for the code of an error.
var (
	refusedByTrigger = regexp.MustCompile(`fencepost: (stale fencing token|issuer change refused)`)
	mysqlNoTable     = regexp.MustCompile(`\bError (1146|1049)\b`)
	mysqlOldSnapshot = regexp.MustCompile(`\bError 1020\b`)
	mysqlNoSavepoint = regexp.MustCompile(`\bError 1305\b`)
)

// sqlState returns the code of an error from a PostgreSQL server, and otherwise "".
func sqlState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}

var dialectFlags = map[Dialect]string{PostgreSQL: "postgres", MySQL: "mysql", SQLite: "sqlite"}

// translate wraps the error of a statement on the table.
func (m marks) translate(err error) error {
	switch text := err.Error(); {
	case sqlState(err) == "42P01", mysqlNoTable.MatchString(text), strings.Contains(text, "no such table: "+m.table):
		options := "--no-triggers"
		if m.dialect == PostgreSQL {
			options += " --idle-timeout 30s"
		}
		return fmt.Errorf("%w: put the output of `fencepost guard sql --dialect %s --guard-table %s %s` into a migration: %w",
			ErrMissingTable, dialectFlags[m.dialect], m.table, options, err)
	case mysqlOldSnapshot.MatchString(text):
		return fmt.Errorf("%w: %w", ErrOldSnapshot, err)
	}
	return fmt.Errorf("guard: raise the mark in %s: %w", m.table, err)
}

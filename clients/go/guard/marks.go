package guard

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const defaultTable = "fencing_marks"

// marks is a table of marks, with the tokens that one call presents to it. The table and the
// order of its locks are the same in all languages: see "A table of marks" in docs/reference/sql.md.
type marks struct {
	dialect       Dialect
	table, issuer string
	sequencers    []Sequencer // sorted by resource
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

// raise raises all marks, and locks them until the transaction ends. After an error, some may be raised.
func (m marks) raise(ctx context.Context, tx transaction) error {
	if m.dialect == MySQL {
		return m.raiseInMySQL(ctx, tx)
	}
	for _, batch := range m.batches() {
		if err := m.upsert(ctx, tx, batch); err != nil {
			return err
		}
	}
	return nil
}

// maxBatch is the most marks in one statement. A mark takes up to 2 KB of it, and MySQL's default limit for a
// packet is at least 4 MB. SQLite has no round trips to save.
var maxBatch = map[Dialect]int{PostgreSQL: 100_000, MySQL: 1000, SQLite: 1}

// batches splits the tokens in their order. A statement can raise a mark only once, so a second token of a
// resource begins a new batch.
func (m marks) batches() (batches [][]Sequencer) {
	all, start := m.sequencers, 0
	for end := 1; end <= len(all); end++ {
		if end == len(all) || end-start == maxBatch[m.dialect] || all[end].Resource == all[end-1].Resource {
			batches, start = append(batches, all[start:end]), end
		}
	}
	return batches
}

func join(batch []Sequencer, separator string, format func(Sequencer) string) string {
	parts := make([]string, len(batch))
	for i, s := range batch {
		parts[i] = format(s)
	}
	return strings.Join(parts, separator)
}

var errUnchanged = errors.New("no row changed; look for a trigger or policy that suppresses the write")

// findRefusal reads a mark in MySQL or SQLite, and judges the token.
func (m marks) findRefusal(ctx context.Context, tx transaction, s Sequencer) error {
	var issuer string
	var token int64
	read := m.sql("SELECT issuer, token FROM %s WHERE resource = ?" + syntaxes[m.dialect].lock)
	switch err := tx.row(ctx, read, s.Resource).Scan(&issuer, &token); {
	case errors.Is(err, sql.ErrNoRows):
		return nil
	case err != nil:
		return m.translate(err)
	}
	return m.judge(s, issuer, token)
}

// judge returns the error for a token that is foreign or stale at this mark, and otherwise nil.
func (m marks) judge(s Sequencer, issuer string, token int64) error {
	switch {
	case issuer != s.Issuer:
		return m.refusal(s, &ForeignTokenError{Presented: s.Issuer, Expected: issuer})
	case token > s.Token:
		return m.refusal(s, &StaleError{Presented: s.Token, Required: token})
	}
	return nil
}

// refusal names the resource of a refused token, if the call has several.
func (m marks) refusal(s Sequencer, reason error) error {
	if !slices.ContainsFunc(m.sequencers, func(other Sequencer) bool { return other.Resource != s.Resource }) {
		return reason
	}
	return &GroupError{Resource: s.Resource, Err: reason}
}

// The guard imports no driver, and only the drivers for PostgreSQL have a common method for the code of an error.
var mysqlError = regexp.MustCompile(`\bError (\d+)\b|BIGINT UNSIGNED value is out of range`)

const (
	mysqlOldSnapshot   = "1020"
	mysqlNoDatabase    = "1049"
	mysqlNoTable       = "1146"
	mysqlNoIndex       = "1176"
	mysqlNoPrivilege   = "1227"
	mysqlNoSavepoint   = "1305"
	mysqlInTransaction = "1568"
	mysqlOverflow      = "1690" // See updateMarks.
)

// hasMySQLCode reads only the first code in the text of err, because the message after it may quote
// a name or a value. It also knows an overflow by its words, for drivers that omit the code.
func hasMySQLCode(err error, codes ...string) bool {
	match := mysqlError.FindStringSubmatch(err.Error())
	return match != nil && slices.Contains(codes, cmp.Or(match[1], mysqlOverflow))
}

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
	switch {
	case sqlState(err) == "42P01",
		m.dialect == MySQL && hasMySQLCode(err, mysqlNoTable, mysqlNoDatabase),
		m.dialect == SQLite && strings.Contains(err.Error(), "no such table: "+m.table):
		options := "--no-triggers"
		if m.dialect == PostgreSQL {
			options += " --idle-timeout 30s"
		}
		return fmt.Errorf("%w: put the output of `fencepost guard sql --dialect %s --guard-table %s %s` into a migration: %w",
			ErrMissingTable, dialectFlags[m.dialect], m.table, options, err)
	case m.dialect == MySQL && hasMySQLCode(err, mysqlOldSnapshot):
		return fmt.Errorf("%w: %w", ErrOldSnapshot, err)
	}
	return fmt.Errorf("guard: raise the mark in %s: %w", m.table, err)
}

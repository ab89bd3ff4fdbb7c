package guard

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A Dialect selects the quoting and the placeholders of a database.
type Dialect int

// The supported databases. MySQL includes MariaDB.
const (
	PostgreSQL Dialect = iota + 1
	MySQL
	SQLite
)

// DB is a [*sql.DB], [*sql.Conn] or [*sql.Tx].
type DB interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Columns maps names of columns to values. Values are always bound as parameters; nil is NULL.
type Columns map[string]any

// A Table stores the highest admitted token in each row:
//
//	ALTER TABLE accounts ADD COLUMN fencing_token BIGINT NOT NULL DEFAULT 0
//
// Names have up to 63 ASCII letters, digits and underscores. They are quoted, so their case matters
// in PostgreSQL.
type Table struct {
	Dialect Dialect
	// Name is "table" or "schema.table".
	Name string
	// TokenColumn is a signed 64-bit integer; NULL admits any token. The default is "fencing_token".
	TokenColumn string
}

// Update stores the values and the token in a row, unless a higher token has written to it. It then
// returns a [*StaleError], and [ErrNotFound] if there is no such row. A token may write repeatedly.
// The columns of key must be a unique key of the table.
//
// Without values, Update stores only the token. Do that before you read what you will write back,
// so that an earlier holder cannot write in between.
func (t Table) Update(ctx context.Context, db DB, token int64, key, values Columns) error {
	t.TokenColumn = cmp.Or(t.TokenColumn, "fencing_token")
	if err := t.validate(db, token, key, values); err != nil {
		return err
	}
	update, read := t.updateStatement(token, key, values), t.readStatement(key)
	// The row may be inserted between the two statements, so a mark that admits the token needs
	// a second UPDATE.
	var mark sql.NullInt64
	for range 2 {
		result, err := db.ExecContext(ctx, update.text, update.args...)
		if err != nil {
			return fmt.Errorf("guard: update %s: %w", t.Name, err)
		}
		switch count, err := result.RowsAffected(); {
		case err != nil || count == 1:
			return err
		case count > 1:
			return fmt.Errorf("guard: the key is not unique: %d rows of %s were updated", count, t.Name)
		}
		switch err := db.QueryRowContext(ctx, read.text, read.args...).Scan(&mark); {
		case errors.Is(err, sql.ErrNoRows):
			return ErrNotFound
		case err != nil:
			return fmt.Errorf("guard: read the token in %s: %w", t.Name, err)
		case mark.Int64 > token:
			return &StaleError{Presented: token, Required: mark.Int64}
		}
	}
	if t.Dialect == MySQL && mark.Int64 == token {
		return nil // MySQL does not count a row that already has these values.
	}
	return fmt.Errorf("guard: %s admits the token, but the update changed no row; look for a trigger or policy that suppresses it", t.Name)
}

var identifier = regexp.MustCompile(`^[A-Za-z_]\w{0,62}$`)

func checkIdentifiers(field string, names ...string) error {
	for _, name := range names {
		if !identifier.MatchString(name) {
			return &InvalidError{field, fmt.Sprintf("%.80q must have 1 to 63 ASCII letters, digits and underscores, and not begin with a digit", name)}
		}
	}
	return nil
}

func (t Table) validate(db DB, token int64, key, values Columns) error {
	switch {
	case t.Dialect < PostgreSQL || t.Dialect > SQLite:
		return &InvalidError{"Dialect", "must be PostgreSQL, MySQL or SQLite"}
	case db == nil || db == (*sql.DB)(nil) || db == (*sql.Conn)(nil) || db == (*sql.Tx)(nil):
		return &InvalidError{"db", "must not be nil"}
	case token < 1:
		return &InvalidError{"token", tokenRule}
	case len(key) == 0:
		return &InvalidError{"key", "must have at least one column"}
	}
	for column, value := range key {
		if value, err := driver.DefaultParameterConverter.ConvertValue(value); err == nil && value == nil {
			return &InvalidError{"key", fmt.Sprintf("%.80q is NULL, which identifies no row", column)}
		}
	}
	return cmp.Or(
		checkIdentifiers("Name", strings.SplitN(t.Name, ".", 2)...),
		checkIdentifiers("TokenColumn", t.TokenColumn),
		t.checkColumns("key", key),
		t.checkColumns("values", values),
	)
}

func (t Table) checkColumns(field string, columns Columns) error {
	for column := range columns {
		if strings.EqualFold(column, t.TokenColumn) {
			return &InvalidError{field, "must not contain the token column"}
		}
		if err := checkIdentifiers(field, column); err != nil {
			return err
		}
	}
	return nil
}

func (t Table) updateStatement(token int64, key, values Columns) statement {
	s := statement{dialect: t.Dialect}
	mark := s.quote(t.TokenColumn)
	assignments := append(s.equalities(values), mark+" = "+s.bind(token))
	s.text = fmt.Sprintf("UPDATE %s SET %s WHERE %s AND (%s IS NULL OR %s <= %s)",
		s.quote(t.Name), strings.Join(assignments, ", "), strings.Join(s.equalities(key), " AND "), mark, mark, s.bind(token))
	return s
}

func (t Table) readStatement(key Columns) statement {
	s := statement{dialect: t.Dialect}
	s.text = fmt.Sprintf("SELECT %s FROM %s WHERE %s", s.quote(t.TokenColumn), s.quote(t.Name), strings.Join(s.equalities(key), " AND "))
	if t.Dialect == MySQL {
		s.text += " FOR UPDATE" // A plain SELECT reads a snapshot, but the UPDATE saw the newest row.
	}
	return s
}

type statement struct {
	dialect Dialect
	text    string
	args    []any
}

func (s *statement) quote(validName string) string {
	quote := "`" // Also for SQLite, which reads an unknown name in double quotes as a string.
	if s.dialect == PostgreSQL {
		quote = `"`
	}
	return quote + strings.ReplaceAll(validName, ".", quote+"."+quote) + quote
}

// bind adds a parameter, and returns its placeholder.
func (s *statement) bind(value any) string {
	s.args = append(s.args, value)
	if s.dialect == PostgreSQL {
		return "$" + strconv.Itoa(len(s.args))
	}
	return "?"
}

// equalities sorts the columns, so that drivers can cache the statement.
func (s *statement) equalities(columns Columns) []string {
	var parts []string
	for _, column := range slices.Sorted(maps.Keys(columns)) {
		parts = append(parts, s.quote(column)+" = "+s.bind(columns[column]))
	}
	return parts
}

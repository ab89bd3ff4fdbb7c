package guard

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"maps"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file guards a single row with a conditional write, a form of compare-and-set. It prevents a lost update:
// the holder of token 33 reads a balance of 100 and pauses, the holder of token 34 writes 120, and the first
// then writes 110 over it.
//
// The invariant is that the row's token, its mark, never decreases. One UPDATE compares the mark with the
// writer's token, and stores the token with the values, while the database keeps other writers out of the row.
// So once 34 has committed, the UPDATE of 33 matches no row. A SELECT follows only if the UPDATE does not report
// one changed row. It finds the reason, and any second UPDATE compares the mark again.
//
// This orders the writes, but does not make the writer's reads current, so a writer stores its token before it
// reads. At MySQL's REPEATABLE READ, even later reads of other rows can come from a snapshot that misses the last
// commit of 33, and 34 then overwrites values that it never saw. A token column does not detect this second kind
// of lost update. A table of marks does: marks_mysql.go admits a transaction only if its snapshot includes all
// earlier commits under the mark. See "Why MySQL needs three statements" in docs/reference/sql.md.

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

// A Table stores the highest admitted token in each row. This prints the SQL for its column and triggers:
//
//	fencepost guard sql --dialect postgres --table accounts --add-column
//
// Names have up to 63 ASCII letters, digits and underscores. They are quoted, so their case matters
// in PostgreSQL.
type Table struct {
	Dialect Dialect
	// Name is "table" or "schema.table".
	Name string
	// TokenColumn is a signed 64-bit integer; NULL admits any token. The default is "fencing_token".
	TokenColumn string
	// UnmappedColumn declares that no ORM maps the token column, and so none writes an old token back.
	// Otherwise the table must have the triggers, which [Table.Update] checks. In MySQL, it checks
	// once for each pool, and only if the account can see triggers.
	UnmappedColumn bool
}

// Update stores the values and the token in a row, unless a higher token has written to it. It then
// returns a [*StaleError], and [ErrNotFound] if there is no such row. A token may write repeatedly.
// If several rows have the key, the token column cannot store the token exactly, or the triggers
// are missing, Update writes nothing and returns an error that says so.
//
// Without values, Update stores only the token. Do that before you read what you will write back,
// so that an earlier holder cannot write in between.
func (t Table) Update(ctx context.Context, db DB, token int64, key, values Columns) error {
	t.TokenColumn = cmp.Or(t.TokenColumn, "fencing_token")
	if err := t.validate(db, token, key, values); err != nil {
		return err
	}
	// The first UPDATE also checks that the key is unique, that the column can store the token, and that the
	// triggers exist. It can change nothing although the token is valid: the row was inserted just afterwards,
	// the UPDATE knew only a lower bound of the column's limit, it missed the triggers (see hasTriggers), or
	// MySQL refused the subquery (see namedTwice). If the reads then find that all checks pass and the row
	// admits the token, a second UPDATE runs without them.
	var mark int64
	needsTriggers := t.needsTriggers(db)
	for _, withChecks := range []bool{true, false} {
		update := t.updateStatement(token, key, values, withChecks, needsTriggers)
		result, err := db.ExecContext(ctx, update.text, update.args...)
		if err != nil && withChecks && t.Dialect == MySQL && hasMySQLCode(err, namedTwice...) {
			result = driver.RowsAffected(0)
		} else if err != nil {
			return fmt.Errorf("guard: update %s: %w", t.Name, err)
		}
		count, countErr := result.RowsAffected()
		if countErr == nil && count == 1 {
			return nil
		}
		if mark, err = t.admittingMark(ctx, db, token, key); err != nil {
			return err
		}
		if countErr != nil || count != 0 {
			return fmt.Errorf("guard: the driver reports no usable row count for %s, so the update may have been applied; roll back: %w",
				t.Name, cmp.Or(countErr, fmt.Errorf("%d rows", count)))
		}
		if withChecks && needsTriggers {
			if err := t.checkTriggers(ctx, db, key); err != nil {
				return err
			}
		}
	}
	if t.Dialect == MySQL && mark == token {
		return nil // MySQL does not count a row that already has these values.
	}
	return fmt.Errorf("guard: %s admits the token, but the update changed no row; look for a trigger or policy that suppresses it", t.Name)
}

// admittingMark returns the row's mark if it admits the token, and otherwise the reason.
func (t Table) admittingMark(ctx context.Context, db DB, token int64, key Columns) (int64, error) {
	var rows int64
	var limit sql.NullInt64
	var stored sql.NullString
	read := t.readStatement(key)
	if err := db.QueryRowContext(ctx, read.text, read.args...).Scan(&rows, &limit, &stored); err != nil {
		return 0, fmt.Errorf("guard: read the token in %s: %w", t.Name, err)
	}
	if token > limit.Int64 && read.catalog != "" {
		var declared sql.NullInt64
		if err := db.QueryRowContext(ctx, read.expand(read.catalog, "")).Scan(&declared); err != nil {
			return 0, fmt.Errorf("guard: read the columns of %s: %w", t.Name, err)
		}
		if declared.Valid {
			limit = declared
		} else if limit.Int64 > 0 {
			limit.Int64 = math.MaxInt64 // MySQL's catalog omits a temporary table, which only its own session can write.
		}
	}
	column := fmt.Sprintf("guard: the token column %s of %s", t.TokenColumn, t.Name)
	switch {
	case limit.Int64 <= 0:
		return 0, fmt.Errorf("%s does not have an integer type; declare it BIGINT", column)
	case token > limit.Int64:
		return 0, fmt.Errorf("%s stores tokens exactly only up to %d, not %d; declare it BIGINT", column, limit.Int64, token)
	case rows == 0:
		return 0, ErrNotFound
	case rows > 1:
		return 0, fmt.Errorf("guard: the key is not unique: %d rows of %s have it", rows, t.Name)
	}
	number, ok := new(big.Float).SetString(cmp.Or(stored.String, "0")) // 64 bits of precision
	if !ok || number.Cmp(new(big.Float).SetInt64(math.MaxInt64)) > 0 {
		return 0, fmt.Errorf("%s holds %.80s, which is not a token", column, stored.String)
	}
	mark, accuracy := number.Int64()
	if accuracy == big.Below {
		mark++ // A fraction above the token must not pass for a repeated write.
	}
	if mark > token {
		return 0, &StaleError{Presented: token, Required: mark}
	}
	return mark, nil
}

// namedTwice has MySQL's codes for a statement that names a table twice, under LOCK TABLES or
// if it is temporary.
var namedTwice = []string{"1100", "1137"}

var identifier = regexp.MustCompile(`^[A-Za-z_]\w{0,62}$`)

func checkIdentifiers(field string, names ...string) error {
	for _, name := range names {
		if !identifier.MatchString(name) {
			return &InvalidError{field, fmt.Sprintf("%.80q must have 1 to 63 ASCII letters, digits and underscores, and not begin with a digit", name)}
		}
	}
	return nil
}

func checkTableName(field, name string) error {
	return checkIdentifiers(field, strings.SplitN(name, ".", 2)...)
}

func checkDialect(field string, dialect Dialect) error {
	if dialect < PostgreSQL || dialect > SQLite {
		return &InvalidError{field, "must be PostgreSQL, MySQL or SQLite"}
	}
	return nil
}

func (t Table) validate(db DB, token int64, key, values Columns) error {
	if err := checkDialect("Dialect", t.Dialect); err != nil {
		return err
	}
	switch {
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
		checkTableName("Name", t.Name),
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

func (t Table) updateStatement(token int64, key, values Columns, withChecks, needsTriggers bool) statement {
	s := statement{table: t, syntax: syntaxes[t.Dialect]}
	mark := s.quoted(t.TokenColumn)
	assignments := append(s.equalities(values), mark+" = "+s.bindToken(token))
	s.text = fmt.Sprintf("UPDATE %s SET %s WHERE %s AND (%s IS NULL OR %s <= %s)",
		s.quoted(t.Name), strings.Join(assignments, ", "), strings.Join(s.equalities(key), " AND "),
		mark, s.expand(s.markAsNumber, mark), s.bindToken(token))
	if withChecks {
		// MySQL lets an UPDATE read its own table only through a derived table.
		// The count reads the mark: at SERIALIZABLE, PostgreSQL's index-only scans lock whole pages.
		s.text += fmt.Sprintf(" AND (SELECT n FROM (SELECT COUNT(%s IS NULL) AS n %s) AS matches) = 1 AND %s <= %s",
			mark, s.rows(key), s.bindToken(token), s.expand(s.limit, mark))
		if needsTriggers {
			s.text += " AND " + s.hasTriggers()
		}
	}
	return s
}

func (t Table) readStatement(key Columns) statement {
	s := statement{table: t, syntax: syntaxes[t.Dialect]}
	cells := fmt.Sprintf("COUNT(*), CAST(%[1]s AS %[3]s), CAST(%[2]s AS %[3]s)", s.limit, s.shownMark, s.textType)
	s.text = "SELECT " + s.expand(cells, "MAX("+s.quoted(t.TokenColumn)+")") + " " + s.rows(key)
	return s
}

type statement struct {
	syntax
	table Table
	text  string
	args  []any
}

func (s syntax) quoted(validName string) string {
	return s.quote + strings.ReplaceAll(validName, ".", s.quote+"."+s.quote) + s.quote
}

func (s *statement) expand(template, mark string) string {
	schema, name := s.defaultSchema, s.table.Name
	if before, after, ok := strings.Cut(name, "."); ok {
		schema, name = "'"+before+"'", after
	}
	return strings.NewReplacer("{mark}", mark, "{schema}", schema, "{table}", "'"+name+"'", "{column}", "'"+s.table.TokenColumn+"'").Replace(template)
}

func (s *statement) rows(key Columns) string {
	return "FROM " + s.quoted(s.table.Name) + " WHERE " + strings.Join(s.equalities(key), " AND ") + s.lock
}

func (s *statement) bindToken(token int64) string {
	return strings.Replace(s.token, "?", s.bind(token), 1)
}

// bind adds a parameter, and returns its placeholder.
func (s *statement) bind(value any) string {
	s.args = append(s.args, value)
	if s.table.Dialect == PostgreSQL {
		return "$" + strconv.Itoa(len(s.args))
	}
	return "?"
}

// equalities sorts the columns, so that drivers can cache the statement.
func (s *statement) equalities(columns Columns) []string {
	var parts []string
	for _, column := range slices.Sorted(maps.Keys(columns)) {
		parts = append(parts, s.quoted(column)+" = "+s.bind(columns[column]))
	}
	return parts
}

package guard

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// The statements for PostgreSQL and SQLite. They count the admitted marks.
const (
	upsertInto = "INSERT INTO %s AS mark (resource, issuer, token) "
	upsertEnd  = " ON CONFLICT (resource) DO UPDATE SET token = excluded.token" +
		" WHERE mark.issuer = excluded.issuer AND mark.token <= excluded.token"

	upsertInSQLite = upsertInto + "VALUES (?, ?, ?)" + upsertEnd
	upsertOne      = upsertInto + "VALUES ($1, $2, $3)" + upsertEnd
	// Each parameter has one line for each mark; names have no control characters. Unlike an array, a text
	// suits every driver, and groups of all sizes share one prepared statement.
	fromPresented = " FROM unnest(string_to_array($1, chr(10)), string_to_array($2, chr(10)), string_to_array($3, chr(10)))" +
		" WITH ORDINALITY AS presented (resource, issuer, token, position)"
	upsertMany = upsertInto + "SELECT resource, issuer, CAST(token AS bigint)" + fromPresented + " ORDER BY position" + upsertEnd

	// firstRefused returns an index of the batch.
	firstRefused = "SELECT presented.position - 1" + fromPresented + " JOIN %s AS mark ON mark.resource = presented.resource" +
		" WHERE mark.issuer <> presented.issuer OR mark.token > CAST(presented.token AS bigint) ORDER BY 1 LIMIT 1"
)

// upsert raises the marks of a batch with one statement.
func (m marks) upsert(ctx context.Context, tx transaction, batch []Sequencer) error {
	query, args := upsertOne, []any{batch[0].Resource, batch[0].Issuer, batch[0].Token}
	if m.dialect == SQLite {
		query = upsertInSQLite
	} else if len(batch) > 1 {
		query, args = upsertMany, presented(batch)
	}
	query = m.sql(query)
	if m.dialect == PostgreSQL && tx.preparesEachTime() {
		query, args = withLiterals(query, args), nil
	}
	count, err := tx.exec(ctx, query, args...)
	if err == nil && count == int64(len(batch)) {
		return nil
	}
	if err != nil && !(m.dialect == SQLite && refusedByTrigger.MatchString(err.Error())) {
		return m.translate(err)
	}
	// Reading each mark would take up to 257 round trips for an exclusive holder, while all marks are locked.
	first := 0
	if len(batch) > 2 {
		if err := tx.row(ctx, m.sql(firstRefused), presented(batch)...).Scan(&first); err != nil && !errors.Is(err, sql.ErrNoRows) {
			return m.translate(err)
		}
	}
	return cmp.Or(m.findRefusal(ctx, tx, batch[first:]), m.translate(cmp.Or(err, errUnchanged)))
}

// presented returns the parameters of fromPresented.
func presented(batch []Sequencer) []any {
	return []any{
		join(batch, "\n", func(s Sequencer) string { return s.Resource }),
		join(batch, "\n", func(s Sequencer) string { return s.Issuer }),
		join(batch, "\n", func(s Sequencer) string { return strconv.FormatInt(s.Token, 10) }),
	}
}

// withLiterals replaces the placeholders of PostgreSQL. Texts become hexadecimal digits, which need no escaping.
func withLiterals(query string, args []any) string {
	for i, arg := range args {
		format := "convert_from(decode('%x', 'hex'), 'UTF8')"
		if _, isToken := arg.(int64); isToken {
			format = "%d"
		}
		query = strings.Replace(query, "$"+strconv.Itoa(i+1), fmt.Sprintf(format, arg), 1)
	}
	return query
}

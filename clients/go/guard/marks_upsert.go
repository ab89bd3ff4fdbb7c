package guard

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The statements for PostgreSQL and SQLite. They fail at the first refused mark, by an invalid number or JSON path
// whose text has the stored mark. Names are hexadecimal, so that no driver or translation changes them.
const (
	upsertInto = "INSERT INTO %s AS mark (resource, issuer, token) "
	ifAdmitted = " ON CONFLICT (resource) DO UPDATE SET token = CASE" +
		" WHEN mark.issuer = excluded.issuer AND mark.token <= excluded.token THEN excluded.token"
	orFailInPostgreSQL = " ELSE CAST(concat_ws(' ', 'fencepost refuses:', mark.token," +
		" encode(convert_to(excluded.resource, 'UTF8'), 'hex'), encode(convert_to(mark.issuer, 'UTF8'), 'hex')) AS bigint) END"
	orFailInSQLite = " ELSE json_extract('{}', 'fencepost refuses: ' || mark.token || ' ' || hex(excluded.resource) || ' ' || hex(mark.issuer)) END"

	upsertInSQLite = upsertInto + "VALUES (?, ?, ?)" + ifAdmitted + orFailInSQLite
	upsertOne      = upsertInto + "VALUES ($1, $2, $3)" + ifAdmitted + orFailInPostgreSQL
	// Each parameter has one line for each mark; names have no control characters. Unlike an array, a text
	// suits every driver, and groups of all sizes share one prepared statement.
	upsertMany = upsertInto + "SELECT resource, issuer, CAST(token AS bigint)" +
		" FROM unnest(string_to_array($1, chr(10)), string_to_array($2, chr(10)), string_to_array($3, chr(10)))" +
		" WITH ORDINALITY AS presented (resource, issuer, token, position) ORDER BY position" + ifAdmitted + orFailInPostgreSQL
)

var (
	refusedInPostgreSQL = regexp.MustCompile(`fencepost refuses: (\d+) ([0-9a-f]+) ([0-9a-f]*)`)
	// A trigger of a protected table can refuse the token before the statement does.
	refusedInSQLite = regexp.MustCompile(`fencepost refuses: |fencepost: (stale fencing token|issuer change refused)`)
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
	switch {
	case err == nil && count == int64(len(batch)):
		return nil
	case err == nil:
		return m.translate(errUnchanged)
	case m.dialect == PostgreSQL:
		return cmp.Or(m.refusalIn(err, batch), m.translate(err))
	case refusedInSQLite.MatchString(err.Error()):
		return cmp.Or(m.findRefusal(ctx, tx, batch[0]), m.translate(err))
	}
	return m.translate(err)
}

// refusalIn returns the refusal that an error of PostgreSQL describes, or nil. After an error, PostgreSQL answers no query.
func (m marks) refusalIn(err error, batch []Sequencer) error {
	match := refusedInPostgreSQL.FindStringSubmatch(err.Error())
	if match == nil {
		return nil
	}
	index := slices.IndexFunc(batch, func(s Sequencer) bool { return hex.EncodeToString([]byte(s.Resource)) == match[2] })
	token, tokenErr := strconv.ParseInt(match[1], 10, 64)
	issuer, issuerErr := hex.DecodeString(match[3])
	if index < 0 || tokenErr != nil || issuerErr != nil {
		return nil
	}
	return m.judge(batch[index], string(issuer), token)
}

// presented returns the parameters of upsertMany.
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

package guard

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// recorder is a database that logs the first word and the arguments of each statement. The module
// in ../stacks has the tests with real ones.
type recorder struct {
	driver.Conn
	count    int64            // of the rows that each write changes
	rows     [][]driver.Value // of each SELECT; no row after the last
	failures map[string]error // by the first word
	log      []string
}

func (r *recorder) Connect(context.Context) (driver.Conn, error) { return r, nil }
func (r *recorder) Driver() driver.Driver                        { return nil }
func (r *recorder) Close() error                                 { return nil }
func (r *recorder) Begin() (driver.Tx, error)                    { return r, r.record("BEGIN", nil) }
func (r *recorder) Commit() error                                { return r.record("COMMIT", nil) }
func (r *recorder) Rollback() error                              { return r.record("ROLLBACK", nil) }

func (r *recorder) record(query string, args []driver.NamedValue) error {
	word := strings.Fields(query)[0]
	entry := word
	for _, arg := range args {
		entry += fmt.Sprint(" ", arg.Value)
	}
	r.log = append(r.log, entry)
	return r.failures[word]
}

func (r *recorder) ExecContext(_ context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if strings.HasSuffix(query, "resource = resource") { // MySQL's lock changes no row.
		return driver.RowsAffected(0), r.record(query, args)
	}
	return driver.RowsAffected(r.count), r.record(query, args)
}

func (r *recorder) QueryContext(_ context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	var row oneRow
	if len(r.rows) > 0 {
		row, r.rows = r.rows[0], r.rows[1:]
	}
	return &row, r.record(query, args)
}

type oneRow []driver.Value

func (o *oneRow) Columns() []string { return make([]string, len(*o)) }
func (o *oneRow) Close() error      { return nil }

func (o *oneRow) Next(row []driver.Value) error {
	if copy(row, *o) == 0 {
		return io.EOF
	}
	*o = nil
	return nil
}

func (r *recorder) open(t *testing.T) *sql.DB {
	db := sql.OpenDB(r)
	t.Cleanup(func() { db.Close() })
	return db
}

func (r *recorder) fenced(t *testing.T, fence Fence, options ...Option) error {
	return Fenced(context.Background(), r.open(t), fence, func(*sql.Tx) error { return r.record("work", nil) }, options...)
}

func (r *recorder) expect(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(r.log, want) {
		t.Errorf("got %q, want %q", r.log, want)
	}
}

var (
	validToken = Sequencer{"prod", "r", 5}
	inPostgres = WithDialect(PostgreSQL)
)

func TestMarksAreRaisedOnceInTheOrderOfNames(t *testing.T) {
	for dialect, want := range map[Dialect][]string{
		PostgreSQL: {"INSERT Z\na prod\nprod 2\n1"},
		SQLite:     {"INSERT Z prod 2", "INSERT a prod 1"},
	} {
		db := recorder{count: 2 / int64(len(want))}
		fence := Sequencers{{"", "a", 1}, {"prod", "Z", 2}, {"prod", "a", 1}}
		if err := db.fenced(t, fence, WithDialect(dialect), WithIssuer("prod")); err != nil || fence[0] != (Sequencer{"", "a", 1}) {
			t.Errorf("got %v, and the caller's list is %v", err, fence)
		}
		db.expect(t, slices.Concat([]string{"BEGIN"}, want, []string{"work", "COMMIT"})...)
	}
}

func TestBatchEndsAtItsLimitAndBeforeASecondToken(t *testing.T) {
	for dialect, limit := range map[Dialect]int{PostgreSQL: 100_000, MySQL: 1000} {
		fence := Sequencers{{"prod", "z", 2}, {"prod", "z", 1}, {"prod", "z", 2}}
		for i := range limit + 1 {
			fence = append(fence, Sequencer{"prod", fmt.Sprint(i), 1})
		}
		m, _ := newMarks(dialect, fence, nil)
		var sizes []int
		for _, batch := range m.batches() {
			sizes = append(sizes, len(batch))
		}
		if !slices.Equal(sizes, []int{limit, 2, 1, 1}) || !slices.Equal(slices.Concat(m.batches()...), m.sequencers) {
			t.Errorf("got batches of %v", sizes)
		}
	}
}

func TestMySQLBlockSetsItsSavepointBeforeTheMarks(t *testing.T) {
	db := recorder{count: 4}
	if err := db.fenced(t, Sequencers{validToken, {"prod", "s", 5}}, WithDialect(MySQL)); err != nil {
		t.Error(err)
	}
	db.expect(t, "BEGIN", "SAVEPOINT", "INSERT", "SELECT", "INSERT", "work", "RELEASE", "COMMIT")
}

func TestLowOrUnknownRowCountAdmitsNothing(t *testing.T) {
	for dialect, counts := range map[Dialect][]int64{PostgreSQL: {-1, 0, 1, 3}, MySQL: {-1, 0, 2, 3}} {
		for _, count := range counts {
			db := recorder{count: count}
			if err := db.fenced(t, Sequencers{validToken, {"prod", "s", 5}}, WithDialect(dialect)); !errors.Is(err, errUnchanged) {
				t.Errorf("got %v with %d rows", err, count)
			}
		}
	}
}

// refusedBy returns the error with which PostgreSQL fails the upsert at this mark.
func refusedBy(mark Sequencer) error {
	return fmt.Errorf(`invalid input syntax for type bigint: "fencepost refuses: %d %x %x"`, mark.Token, mark.Resource, mark.Issuer)
}

func TestRefusalNamesItsReasonDespiteAFailingRollback(t *testing.T) {
	type rows = [][]driver.Value
	for _, c := range []struct {
		dialect Dialect
		rows    rows
		insert  error
		want    string
	}{
		{PostgreSQL, nil, refusedBy(Sequencer{"prod", "r", 6}), "presented 5, required at least 6"},
		{PostgreSQL, nil, refusedBy(Sequencer{"test", "r", 6}), `foreign fencing token: its issuer is "prod", not "test"`},
		{PostgreSQL, nil, refusedBy(Sequencer{"prod", "other", 6}), "fencing_marks: invalid input syntax"},
		{PostgreSQL, nil, nil, "trigger or policy"},
		{MySQL, nil, errors.New("Error 1020 (HY000): changed"), ErrOldSnapshot.Error()},
		{MySQL, nil, errors.New("Error 1146 (42S02): no table"), "--dialect mysql --guard-table fencing_marks --no-triggers"},
		{SQLite, rows{{"prod", 6}}, errors.New("fencepost: stale fencing token"), "required at least 6"},
		{SQLite, rows{{"prod", 5}}, errors.New("fencepost: stale fencing token"), "fencing_marks: fencepost: stale"},
		{SQLite, nil, errors.New("no such table: main.audit"), "fencing_marks: no such table"},
	} {
		db := recorder{rows: c.rows, failures: map[string]error{"INSERT": c.insert, "ROLLBACK": io.EOF}}
		err := db.fenced(t, validToken, WithDialect(c.dialect))
		if !strings.Contains(fmt.Sprint(err), c.want) || slices.Contains(db.log, "work") || db.log[len(db.log)-1] != "ROLLBACK" {
			t.Errorf("got %v after %q, want %s", err, db.log, c.want)
		}
	}
}

func TestBadArgumentsBeginNoTransactionAndEndAnOpenOne(t *testing.T) {
	for _, c := range []struct {
		want    string
		fence   Fence
		options []Option
	}{
		{"invalid WithDialect", validToken, nil},
		{"invalid WithDialect", validToken, []Option{WithDialect(9)}},
		{"invalid WithTable", validToken, []Option{inPostgres, WithTable(`a"b`)}},
		{"invalid WithIssuer", validToken, []Option{inPostgres, WithIssuer(" ")}},
		{"invalid options", validToken, []Option{nil}},
		{"invalid fence", nil, []Option{inPostgres}},
		{"invalid fence", (*Sequencer)(nil), []Option{inPostgres}},
		{"invalid fence", Sequencers{}, []Option{inPostgres}},
		{"invalid token", Sequencer{}, []Option{inPostgres}},
		{"invalid resource", Sequencers{validToken, {"prod", "", 5}}, []Option{inPostgres}},
		{"invalid issuer", Sequencer{"", "r", 5}, []Option{inPostgres}},
		{"invalid issuer", Sequencer{"\n", "r", 5}, []Option{inPostgres}},
		{"foreign fencing token", validToken, []Option{inPostgres, WithIssuer("test")}},
	} {
		var db recorder
		blockErr := db.fenced(t, c.fence, c.options...)
		tx, err := db.open(t).Begin()
		if err != nil {
			t.Fatal(err)
		}
		for _, err := range []error{blockErr, RaiseMark(context.Background(), tx, c.fence, c.options...)} {
			if !strings.HasPrefix(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want %s", err, c.want)
			}
		}
		db.expect(t, "BEGIN", "ROLLBACK")
	}
}

func TestHiddenTransactionIsRefusedAndRolledBack(t *testing.T) {
	var db recorder
	tx, err := db.open(t).Begin()
	if err != nil {
		t.Fatal(err)
	}
	type hidden interface {
		DB
		driver.Tx
	}
	if err := RaiseMark(context.Background(), struct{ hidden }{tx}, validToken, inPostgres); !errors.As(err, new(*InvalidError)) {
		t.Error("got", err)
	}
	db.expect(t, "BEGIN", "ROLLBACK")
}

func TestHandlerOfATokenWithoutAnIssuerResponds400(t *testing.T) {
	var db recorder
	w, r := httptest.NewRecorder(), httptest.NewRequest("PUT", "/", nil)
	r.Header = Sequencer{Resource: "r", Token: 5}.Header()
	anyResource.Wrap(HandlerFunc(func(_ http.ResponseWriter, r *http.Request) error {
		fence, _ := FromContext(r.Context())
		return db.fenced(t, fence, inPostgres)
	})).ServeHTTP(w, r)
	if w.Code != 400 || !strings.Contains(w.Body.String(), "issuer") {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

func TestErrorForTheMarkOfATestSaysHowToRecover(t *testing.T) {
	for err, want := range map[*ForeignTokenError]bool{{"prod", "memory"}: true, {"memory", "prod"}: false} {
		if strings.Contains(err.Error(), "; if a test has left this mark, stop all holders") != want {
			t.Errorf("got %v", err)
		}
	}
}

func TestOnlyTheRefusalOfAGroupNamesItsResource(t *testing.T) {
	const stale = "stale fencing token: presented 5, required at least 6"
	db := recorder{failures: map[string]error{"INSERT": refusedBy(Sequencer{"prod", "s", 6})}}
	if err, ok := db.fenced(t, Sequencer{"prod", "s", 5}, inPostgres).(*StaleError); !ok || err.Error() != stale {
		t.Errorf("got %v", err)
	}
	var group *GroupError
	err := db.fenced(t, Sequencers{validToken, {"prod", "s", 5}}, inPostgres)
	if !errors.As(err, &group) || group.Resource != "s" || !errors.As(err, new(*StaleError)) || err.Error() != stale+" (resource s)" {
		t.Errorf("got %v", err)
	}
	err = db.fenced(t, Sequencers{validToken, {"test", "s", 5}}, inPostgres, WithIssuer("prod"))
	w := httptest.NewRecorder()
	WriteError(w, httptest.NewRequest("PUT", "/", nil), err)
	if !errors.As(err, &group) || group.Resource != "s" || w.Code != 403 || strings.Contains(w.Body.String(), "resource") {
		t.Errorf("got %v, and the response %d %s", err, w.Code, w.Body)
	}
}

func TestOverflowIsARefusalInTheWordsOfAnyDriver(t *testing.T) {
	for _, text := range []string{"Error 1690 (22003): translated", "#1690: BIGINT UNSIGNED value is out of range in ..."} {
		db := recorder{rows: [][]driver.Value{{"r", 1}, {"prod", 6}}, failures: map[string]error{"INSERT": errors.New(text)}}
		tx, err := db.open(t).Begin()
		if err != nil {
			t.Fatal(err)
		}
		err = marks{dialect: MySQL}.raiseLocked(context.Background(), sqlTransaction{tx}, []Sequencer{validToken})
		if !errors.As(err, new(*StaleError)) {
			t.Errorf("got %v", err)
		}
		_ = tx.Rollback()
	}
}

func TestNameInAMessageIsNoErrorCode(t *testing.T) {
	for _, name := range []string{
		"Error 1020", "Error 1100", "Error 1146", "Error 1176", "Error 1690",
		"BIGINT UNSIGNED value is out of range", "no such table: fencing_marks",
	} {
		for dialect, prefix := range map[Dialect]string{PostgreSQL: "pq", MySQL: "Error 1644 (45000)"} {
			refusal := fmt.Errorf("%s: a trigger refuses the resource %s", prefix, name)
			for _, statement := range map[Dialect][]string{PostgreSQL: {"INSERT"}, MySQL: {"INSERT", "SELECT"}}[dialect] {
				db := recorder{failures: map[string]error{statement: refusal}}
				if err := db.fenced(t, validToken, WithDialect(dialect)); errors.Unwrap(err) != refusal {
					t.Errorf("got %v, want only %v", err, refusal)
				}
			}
			db := recorder{failures: map[string]error{"UPDATE": refusal}}
			err := Table{Dialect: dialect, Name: "accounts"}.Update(context.Background(), db.open(t), 5, Columns{"id": name}, nil)
			if !errors.Is(err, refusal) {
				t.Errorf("got %v, want %v", err, refusal)
			}
		}
	}
}

func TestRefusalOfALargeGroupTakesNoReadInPostgreSQL(t *testing.T) {
	var fence Sequencers
	for i := range 257 {
		fence = append(fence, Sequencer{"prod", fmt.Sprintf("%03d", i), 5})
	}
	db := recorder{failures: map[string]error{"INSERT": refusedBy(Sequencer{"prod", "200", 6})}}
	var refusal *GroupError
	if err := db.fenced(t, fence, inPostgres); !errors.As(err, &refusal) || refusal.Resource != "200" {
		t.Fatalf("got %v, want a refusal of 200", err)
	}
	if !slices.Equal(db.log[2:], []string{"ROLLBACK"}) {
		t.Errorf("the last statements are %q", db.log[2:])
	}
}

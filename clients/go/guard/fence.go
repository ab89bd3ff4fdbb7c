package guard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"fencepost.invalid/fencepost/internal/name"
)

// A Fence has the tokens that a transaction presents. It is a lease, a handle, a group or an exclusive
// lease of the package fencepost, a [Sequencer], or [Sequencers].
type Fence interface {
	Sequencers() []Sequencer
}

// Sequencers returns a list with only s, which makes s a [Fence].
func (s Sequencer) Sequencers() []Sequencer { return []Sequencer{s} }

// Sequencers is a [Fence] with several tokens, in any order.
type Sequencers []Sequencer

// Sequencers returns s.
func (s Sequencers) Sequencers() []Sequencer { return s }

// An Option configures a fenced transaction.
type Option func(*marks)

// WithTable names the table of marks, as "table" or "schema.table". The default is "fencing_marks".
// The rules for names are those of [Table].
func WithTable(name string) Option { return func(m *marks) { m.table = name } }

// WithIssuer refuses the tokens of all other issuers, and assumes this one for a token that names
// none. Without it, the first token of each resource decides.
func WithIssuer(name string) Option { return func(m *marks) { m.issuer = name } }

// WithDialect names the database if the guard does not know the driver, such as one that wraps
// another for tracing. The functions for pgx ignore it.
func WithDialect(dialect Dialect) Option { return func(m *marks) { m.dialect = dialect } }

// newMarks checks the arguments of a call. The dialect is 0 if the stack does not show it.
func newMarks(dialect Dialect, fence Fence, options []Option) (marks, error) {
	m := marks{dialect: dialect, table: defaultTable}
	for _, option := range options {
		if option == nil {
			return m, &InvalidError{"options", "must not be nil"}
		}
		option(&m)
	}
	if m.dialect == 0 {
		return m, &InvalidError{"WithDialect", "must name the database, because the guard does not know this driver"}
	}
	if err := cmp.Or(checkDialect("WithDialect", m.dialect), checkTableName("WithTable", m.table)); err != nil {
		return m, err
	}
	if err := name.Check(m.issuer, name.MaxIssuer); err != nil && m.issuer != "" {
		return m, &InvalidError{"WithIssuer", err.Error()}
	}
	if !isNil(fence) {
		m.sequencers = slices.Clone(fence.Sequencers())
	}
	if len(m.sequencers) == 0 {
		return m, &InvalidError{"fence", "must have at least one token"}
	}
	for i := range m.sequencers {
		s := &m.sequencers[i]
		s.Issuer = cmp.Or(s.Issuer, m.issuer)
		if err := m.check(*s); err != nil {
			return m, err
		}
	}
	// All languages lock marks in the order of these bytes, so that transactions do not deadlock.
	slices.SortStableFunc(m.sequencers, func(a, b Sequencer) int { return strings.Compare(a.Resource, b.Resource) })
	m.sequencers = slices.Compact(m.sequencers)
	return m, nil
}

// issuerField is the only invalid argument that a request can cause after [Middleware] has admitted it.
const issuerField = "issuer"

func (m marks) check(s Sequencer) error {
	if s.Token < 1 {
		return &InvalidError{"token", tokenRule}
	}
	if err := name.Check(s.Resource, name.MaxResource); err != nil {
		return &InvalidError{"resource", err.Error()}
	}
	if s.Issuer == "" {
		return &InvalidError{issuerField, fmt.Sprintf("the token of %q names none, and the guard has no WithIssuer", s.Resource)}
	}
	if err := name.Check(s.Issuer, name.MaxIssuer); err != nil {
		return &InvalidError{issuerField, err.Error()}
	}
	if m.issuer != "" && s.Issuer != m.issuer {
		return m.refusal(s, &ForeignTokenError{Presented: s.Issuer, Expected: m.issuer})
	}
	return nil
}

// Package guard refuses the writes of a holder that has lost its lock. It works with the fencing
// tokens of any lock service, and imports only the standard library.
//
// [Fenced] protects all writes of a transaction with a table of marks, and [FencedPgx] and
// [FencedGORM] do the same for pgx and GORM. [Table.Update] protects one row with a column in it.
// [Middleware] takes the token of an HTTP request to these guards.
//
// Match errors with [errors.Is] and [errors.As], because they may be wrapped, as in a [GroupError].
package guard

import (
	"errors"
	"fmt"

	"fencepost.invalid/fencepost/internal/name"
)

// ErrNotFound means that no row has the key.
var ErrNotFound = errors.New("guard: row not found")

// ErrOldSnapshot means that a MySQL transaction took its snapshot before it was fenced, and another
// one was admitted since. Run the whole transaction again. It is the only error of a guard that is temporary.
var ErrOldSnapshot = errors.New("guard: the transaction's snapshot is older than the mark; run it again, and raise the mark before the first read")

// ErrMissingTable means that the table of marks does not exist. The error that wraps it names the
// command that prints the table's SQL.
var ErrMissingTable = errors.New("guard: the table of marks does not exist")

// ErrTransaction reports wrong use. The error that wraps it says what to change.
var ErrTransaction = errors.New("guard: cannot fence the transaction")

// StaleError means that a newer holder has written, and this write had no effect. Stop: a retry
// cannot succeed.
type StaleError struct {
	// Presented is the token of the refused write.
	Presented int64
	// Required is the lowest token that would have been admitted. Never use it as your own.
	Required int64
}

func (e *StaleError) Error() string {
	return fmt.Sprintf("stale fencing token: presented %d, required at least %d", e.Presented, e.Required)
}

// ForeignTokenError means that the mark or the guard has another issuer than the token. Tokens of
// different issuers cannot be compared, so nothing was written. After [FromHeaders], the fields may
// name two resources instead.
type ForeignTokenError struct {
	// Presented is the issuer of the token.
	Presented string
	// Expected is the issuer of the mark, or that of [WithIssuer].
	Expected string
}

func (e *ForeignTokenError) Error() string {
	message := foreign("issuer", e.Presented, e.Expected)
	if e.Expected == name.MemoryIssuer {
		message += "; if a test has left this mark, stop all holders and delete it (a protected mark in PostgreSQL: " +
			"between ALTER TABLE ... DISABLE TRIGGER USER and ENABLE TRIGGER USER)"
	}
	return message
}

// GroupError names the refused resource of a [Fence] that has several. [errors.As] and [errors.Is]
// find the reason through it. A type assertion, a type switch and == do not.
type GroupError struct {
	// Resource is the name of the lock whose token was refused.
	Resource string
	// Err is a [*StaleError], a [*ForeignTokenError] or [ErrOldSnapshot].
	Err error
}

func (e *GroupError) Error() string { return fmt.Sprintf("%v (resource %s)", e.Err, e.Resource) }

// Unwrap returns the reason of the refusal.
func (e *GroupError) Unwrap() error { return e.Err }

// InvalidError reports a bad argument or header. Nothing was written.
type InvalidError struct {
	// Field names an argument, an option, a field of [Table], or a header.
	Field  string
	Reason string
}

func (e *InvalidError) Error() string { return fmt.Sprintf("invalid %s: %s", e.Field, e.Reason) }

const tokenRule = "must be an integer from 1 to 9223372036854775807"

// Package guard refuses the writes of a holder that has lost its lock. It works with the fencing
// tokens of any lock service, and imports only the standard library.
//
// [Table.Update] compares the token and writes in one SQL statement. [Middleware] takes the token
// of an HTTP request to that write.
package guard

import (
	"errors"
	"fmt"
)

// ErrNotFound means that no row has the key.
var ErrNotFound = errors.New("guard: row not found")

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

// InvalidError reports a bad argument or header. Nothing was written.
type InvalidError struct {
	// Field names an argument, a field of [Table], or a header.
	Field  string
	Reason string
}

func (e *InvalidError) Error() string { return fmt.Sprintf("invalid %s: %s", e.Field, e.Reason) }

const tokenRule = "must be an integer from 1 to 9223372036854775807"

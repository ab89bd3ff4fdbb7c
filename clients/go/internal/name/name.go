// Package name validates the names of resources, holders and issuers.
package name

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The longest names, in Unicode characters.
const (
	MaxResource = 160
	MaxHolder   = 80
	MaxIssuer   = 80
)

// MemoryIssuer is the issuer of an isolated cluster in memory.
const MemoryIssuer = "memory"

// Check returns the rule that text breaks, or nil.
func Check(text string, limit int) error {
	switch length := utf8.RuneCountInString(text); {
	case length < 1 || length > limit:
		return fmt.Errorf("must have 1 to %d characters, not %d", limit, length)
	case !utf8.ValidString(text):
		return errors.New("must be UTF-8")
	case strings.ContainsFunc(text, unicode.IsControl):
		return errors.New("must not contain control characters")
	case strings.TrimSpace(text) != text:
		return errors.New("must not begin or end with whitespace")
	}
	return nil
}

// This program checks histories of the chaos tests for linearizability, with Porcupine.
//
// Its models follow proto/ and docs/guarantees.md, and see only what the clients saw. They are a second opinion: do
// not derive a rule from the issuer's code, or from the checks in tests/support.
//
// Each search covers the lock or the guard register of one resource, for a whole run. A call with an unknown outcome
// may take effect at any later time. As an operation that never returns, each could double the search. The models
// therefore take such calls as permissions that last from the invocation on: a grant may end (grants.go), a token may
// appear (unknown.go), or the mark may rise (register.go). This allows all that the call could do, and bounds every
// operation of the search by a response.
//
// Not checked:
//   - the order and uniqueness of tokens across resources, the order of waiters, late expiry, and watches
//   - the early expiry of a grant that an unknown acquire of the same holder may have superseded
//   - resumes that no response has shown as granted, the causes of their refusals, and the refusals of their retries
//   - which unknown request got a token, and how long that lease lasted
package main

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"
)

// The limit of one search, which usually takes milliseconds.
const searchTimeout = 30 * time.Second

func main() {
	if err := checkFiles(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func checkFiles(paths []string) error {
	if len(paths) == 0 {
		return errors.New("no histories to check; name their files as arguments")
	}
	var failures []error
	for _, path := range paths {
		if err := checkFile(path); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", path, err))
		}
	}
	return errors.Join(failures...)
}

// checkFile checks one history, and writes the pictures of its failures beside it.
func checkFile(path string) error {
	history, err := readHistory(path)
	if err != nil {
		return err
	}
	var counts coverage
	var failures []error
	for _, resource := range slices.Sorted(maps.Keys(history)) {
		lock, register := split(history[resource], &counts)
		for _, part := range []partition{lock, register} {
			picture := fmt.Sprintf("%s-%s-%s.html", strings.TrimSuffix(path, ".jsonl"), url.PathEscape(resource), part.name)
			failures = append(failures, part.check(searchTimeout, picture))
		}
	}
	fmt.Printf("%s: %v\n", path, counts)
	if err := errors.Join(failures...); err != nil {
		return err
	}
	return checkPlanted(history, searchTimeout)
}

// Package protocol runs the commands of the scenario for fenced transactions, which
// tests/support/stacks.rs describes.
package protocol

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
)

// A Handle is the pool of a stack, or one of its transactions.
type Handle interface {
	// Begin runs a block in the stack's own transaction, which is nested if the handle is one.
	Begin(block func(Handle) error) error
	Fenced(fence guard.Fence, block func(Handle) error) error
	Raise(fence guard.Fence) error
	Read() (balance int64, err error)
	Save(balance int64) error
	Insert(entry int64) error
}

// A plainSQL is a [Handle] that also has the commands "execute" and "query".
type plainSQL interface {
	Execute(statement string) error
	Query(query string) (firstColumn []string, err error)
}

// maxLine has room for the 257 fences of a shared lock with the longest names.
const maxLine = 1 << 20

type session struct {
	input *bufio.Scanner
	held  guard.Fence // nil outside a hold
}

var (
	errRelease    = errors.New("the hold ends")
	errFail       = errors.New("the block fails on purpose")
	errEndOfInput = errors.New("the input has ended")
)

// Serve runs the commands of the standard input.
func Serve(pool Handle, limits ...string) {
	fmt.Println(strings.Join(append([]string{"ready"}, limits...), "\t"))
	s := &session{input: bufio.NewScanner(os.Stdin)}
	s.input.Buffer(nil, maxLine)
	if err := s.serve(pool); err != errEndOfInput {
		log.Fatal("a command has left a block, but none was open")
	}
}

// serve runs commands until one leaves the block or the hold.
func (s *session) serve(h Handle) error {
	for s.input.Scan() {
		fields := strings.Split(s.input.Text(), "\t")
		var left error
		block := func(tx Handle) error {
			respond(nil)
			left = s.serve(tx)
			return left
		}
		var err error
		switch command, arguments := fields[0], fields[1:]; command {
		case "begin", "savepoint":
			err = h.Begin(block)
		case "fenced":
			err = h.Fenced(s.parseFence(arguments), block)
		case "end":
			return nil
		case "fail":
			return errFail
		case "raise":
			err = h.Raise(s.parseFence(arguments))
		case "read":
			var balance int64
			if balance, err = h.Read(); err == nil {
				fmt.Printf("ok\t%d\n", balance)
				continue
			}
		case "write":
			if err = h.Save(number(arguments[0])); err == nil {
				err = h.Insert(number(arguments[1]))
			}
		case "repeat":
			err = repeat(h, number(arguments[0]), s.parseFence(arguments[1:]))
		case "hold":
			left, err = s.hold(h, arguments)
		case "release":
			if s.held != nil {
				return errRelease
			}
		case "execute":
			err = h.(plainSQL).Execute(arguments[0])
		case "query":
			var values []string
			if values, err = h.(plainSQL).Query(arguments[0]); err == nil {
				fmt.Println(strings.Join(append([]string{"ok"}, values...), "\t"))
				continue
			}
		default:
			log.Fatal("unknown command: ", command)
		}
		switch {
		case left == errEndOfInput:
			return left
		case left == errFail && err == errFail:
			err = nil
		case left == errFail && err == nil:
			err = errors.New("the block has swallowed its error")
		}
		respond(err)
	}
	return errEndOfInput
}

func repeat(h Handle, count int64, fence guard.Fence) (err error) {
	rising, isList := fence.(guard.Sequencers) // The token of a hold stays the same.
	increment := func(tx Handle) error {
		balance, err := tx.Read()
		if err != nil {
			return err
		}
		return tx.Save(balance + 1)
	}
	for ; count > 0 && err == nil; count-- {
		if isList && len(rising) == 0 {
			err = h.Begin(increment)
		} else {
			err = h.Fenced(fence, increment)
		}
		for i := range rising {
			rising[i].Token++
		}
	}
	return err
}

func (s *session) parseFence(fields []string) guard.Fence {
	if slices.Equal(fields, []string{"held"}) {
		return s.held
	}
	var fence guard.Sequencers
	for f := range slices.Chunk(fields, 3) {
		fence = append(fence, guard.Sequencer{Issuer: f[0], Resource: f[1], Token: number(f[2])})
	}
	return fence
}

func number(text string) int64 {
	value, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func respond(err error) {
	if err == nil {
		fmt.Println("ok")
	} else {
		fmt.Printf("error\t%s\t%s\n", Kind(err), strings.Join(strings.Fields(err.Error()), " "))
	}
}

// Kind returns the protocol's name of an error, and "ok" for nil.
func Kind(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, new(*guard.StaleError)):
		return "stale"
	case errors.As(err, new(*guard.ForeignTokenError)):
		return "foreign"
	case errors.As(err, new(*guard.InvalidError)), errors.As(err, new(*fencepost.InvalidError)):
		return "invalid"
	case errors.Is(err, fencepost.ErrLost):
		return "lost"
	case errors.Is(err, guard.ErrOldSnapshot):
		return "snapshot"
	case errors.Is(err, guard.ErrMissingTable):
		return "missing"
	case errors.Is(err, guard.ErrTransaction):
		return "usage"
	case errors.Is(err, errors.ErrUnsupported):
		return "unsupported"
	}
	return "other"
}

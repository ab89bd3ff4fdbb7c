package main

import (
	"slices"

	"github.com/anishathalye/porcupine"
)

// newRegisterModel specifies the guard register of one resource, as guard.proto describes it. Its state is the mark.
func newRegisterModel(ops []operation) porcupine.Model {
	open := filter(ops, func(op operation) bool { return op.is(admit, unknown) })
	return porcupine.Model{
		Init: func() any { return uint64(0) },
		Step: func(state, input, _ any) (bool, any) {
			mark, op := state.(uint64), input.(operation)
			if op.Outcome.Kind == succeeded {
				return op.Call.Token >= mark, op.Call.Token
			}
			// A node may name an older mark. A higher one must come from a call whose outcome is unknown.
			required := op.Outcome.Token
			wasReached := required <= mark || slices.ContainsFunc(open, func(other operation) bool {
				return other.Call.Token == required && other.InvokedAt <= op.CompletedAt
			})
			return op.Call.Token < required && wasReached, max(mark, required)
		},
	}
}

func isRegisterStep(op operation) bool {
	return op.is(admit, succeeded) || op.is(admit, stale)
}

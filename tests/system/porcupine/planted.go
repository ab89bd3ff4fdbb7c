package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// checkPlanted adds one wrong response at a time to a legal history, and fails unless the search rejects each.
// It takes the last suitable grant of the run, which has the most unknown outcomes before it.
func checkPlanted(history map[string][]operation, timeout time.Duration) error {
	var last operation
	for _, ops := range history {
		for _, op := range ops {
			if op.InvokedAt > last.InvokedAt && isLeftToExpire(op, ops) && tokenBefore(op, ops) != 0 {
				last = op
			}
		}
	}
	if last == (operation{}) {
		return errors.New("no grant is suitable for planted faults, so the history proves too little")
	}
	ops := history[last.Resource]
	for name, fault := range faultsDuring(last, ops) {
		lock, _ := split(append(slices.Clone(ops), fault), &coverage{})
		if result, _ := lock.search(timeout); result != porcupine.Illegal {
			return fmt.Errorf("a planted %s of token %d was not rejected: %s", name, last.Outcome.Token, result)
		}
	}
	return nil
}

// faultsDuring returns responses that are wrong in the last moment of the lease.
func faultsDuring(acquired operation, ops []operation) map[string]operation {
	at := acquired.InvokedAt + acquired.Call.TTL - 1
	fault := func(call call, kind outcomeKind, token uint64) operation {
		return operation{InvokedAt: at, CompletedAt: at, Call: call, Outcome: outcome{Kind: kind, Token: token}}
	}
	return map[string]operation{
		"stale read":   fault(call{Kind: inspect}, succeeded, tokenBefore(acquired, ops)),
		"double grant": fault(call{Kind: acquire, Holder: "planted"}, granted, acquired.Outcome.Token+1),
		"lost grant":   fault(call{Kind: inspect}, succeeded, 0),
	}
}

// isLeftToExpire returns whether the operation got a grant well within its TTL, and no call can have changed its lease.
func isLeftToExpire(acquired operation, ops []operation) bool {
	ttl := acquired.Call.TTL
	if !acquired.is(acquire, granted) || acquired.Outcome.StartUnknown || acquired.CompletedAt > acquired.InvokedAt+ttl/2 {
		return false
	}
	return !slices.ContainsFunc(ops, func(op operation) bool {
		usesToken := op.Call.Token == acquired.Outcome.Token && op.Call.Kind != admit
		overlaps := op.InvokedAt <= acquired.InvokedAt+ttl && acquired.InvokedAt <= op.CompletedAt
		maySupersede := overlaps && op.Call.Holder == acquired.Call.Holder && op != acquired
		return usesToken || maySupersede
	})
}

func tokenBefore(acquired operation, ops []operation) uint64 {
	var token uint64
	for _, op := range ops {
		if op.is(acquire, granted) && op.Outcome.Token < acquired.Outcome.Token {
			token = max(token, op.Outcome.Token)
		}
	}
	return token
}

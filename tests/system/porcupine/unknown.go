package main

import (
	"maps"
	"slices"
)

// settleWithdrawn gives an unknown acquire the outcome that its withdrawal has reported. The clients send no
// further attempt after a withdrawal that follows their acquire, so this outcome is final.
func settleWithdrawn(ops []operation) []operation {
	withdrawals := map[string]operation{}
	for _, op := range ops {
		if op.is(withdraw, granted) || op.is(withdraw, left) {
			withdrawals[op.Call.RequestID] = op
		}
	}
	settled := slices.Clone(ops)
	for i, op := range ops {
		withdrawal, found := withdrawals[op.Call.RequestID]
		if found && op.is(acquire, unknown) && op.InvokedAt <= withdrawal.InvokedAt {
			settled[i].Outcome = withdrawal.Outcome
			settled[i].CompletedAt = withdrawal.CompletedAt
		}
	}
	return settled
}

// unknownRequests returns the earliest time of each request that may have got an unrecorded grant, in order.
func unknownRequests(ops []operation) []timestamp {
	var times []timestamp
	for _, op := range ops {
		if op.is(acquire, unknown) {
			times = append(times, op.InvokedAt)
		}
		// While its wait lasts, the library sends a new request whenever a grant has expired unclaimed.
		if op.isLibraryAcquire() && op.Call.Wait > 0 {
			for range 1 + op.Call.Wait/min(op.Call.TTL, unclaimedLease) {
				times = append(times, op.InvokedAt)
			}
		}
	}
	slices.Sort(times)
	return times
}

// inferGrants returns an acquire for each token that a response names, but no recorded acquire got.
//
// Each unknown request explains at most one token (Once), so the nth such token was granted after n of them were
// invoked, and before a response named it. Which of them got it is not known, so the grant has neither a holder nor
// a TTL. A token that none explains gets no grant, and the model rejects the response that names it.
func inferGrants(ops []operation) []operation {
	firstSeen := map[uint64]timestamp{}
	for _, op := range ops {
		if token := op.Outcome.Token; token != 0 && op.Call.Kind != admit {
			if at, found := firstSeen[token]; !found || op.CompletedAt < at {
				firstSeen[token] = op.CompletedAt
			}
		}
	}
	for _, op := range ops {
		if op.is(acquire, granted) {
			delete(firstSeen, op.Outcome.Token)
		}
	}
	open := unknownRequests(ops)
	var inferred []operation
	for n, token := range slices.Sorted(maps.Keys(firstSeen)) {
		if n == len(open) || open[n] > firstSeen[token] {
			break
		}
		inferred = append(inferred, operation{
			// A row of the picture that no client uses.
			Client:      -1 - n,
			InvokedAt:   open[n],
			CompletedAt: firstSeen[token],
			Call:        call{Kind: acquire},
			Outcome:     outcome{Kind: granted, Token: token},
		})
	}
	return inferred
}

// mayHaveUnseenCause returns whether a refusal without a token may be right although no known grant is live: an
// unknown acquire may hold the lock, or a waiter may be about to get it (Lock.grant in locks.proto).
func mayHaveUnseenCause(refusal operation, ops []operation) bool {
	return slices.ContainsFunc(ops, func(op operation) bool {
		overlaps := op.InvokedAt <= refusal.CompletedAt && refusal.InvokedAt <= op.CompletedAt
		return overlaps && (op.is(acquire, unknown) || op.Call.Wait > 0)
	})
}

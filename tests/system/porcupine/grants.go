package main

import (
	"maps"
	"slices"
	"time"
)

// The longest lease of a grant from the queue before its first renewal.
const unclaimedLease = 2 * time.Second

// A grant is what the history says about one token, whatever the order of the operations.
type grant struct {
	holder string
	// The next lower token of the resource, or 0.
	previous uint64
	// The kind of call that has confirmed that it ended the grant, if any. The grant cannot end in another way.
	endedBy callKind
	// From this time on, the grant may end unseen: by expiry, or by a call whose outcome is unknown.
	mayEndAt timestamp
	// When a response has first shown that the grant had ended.
	endSeenAt timestamp
	// The lowest token that a resume of this grant got, or 0.
	resumedAs uint64
}

// collectGrants returns the grants of one resource by their tokens.
func collectGrants(ops []operation) map[uint64]grant {
	acquires := map[uint64]operation{}
	uses := map[uint64][]operation{}
	resumes := map[uint64][]operation{}
	for _, op := range ops {
		if op.is(acquire, granted) {
			acquires[op.Outcome.Token] = op
		} else if op.Call.Token != 0 {
			uses[op.Call.Token] = append(uses[op.Call.Token], op)
		}
		if op.Call.Ticket != 0 {
			resumes[op.Call.Ticket] = append(resumes[op.Call.Ticket], op)
		}
	}
	open := filter(ops, func(op operation) bool { return op.is(acquire, unknown) })
	grants := map[uint64]grant{}
	var previous uint64
	for _, token := range slices.Sorted(maps.Keys(acquires)) {
		grants[token] = grant{
			holder:    acquires[token].Call.Holder,
			previous:  previous,
			endedBy:   confirmedEnd(uses[token]),
			mayEndAt:  earliestUnseenEnd(acquires[token], uses[token], open),
			endSeenAt: firstSeenEnd(slices.Concat(uses[token], resumes[token])),
			resumedAs: lowestGranted(resumes[token]),
		}
		previous = token
	}
	return grants
}

func confirmedEnd(uses []operation) callKind {
	for _, op := range uses {
		if op.is(release, succeeded) || op.is(revoke, succeeded) {
			return op.Call.Kind
		}
	}
	return ""
}

func firstSeenEnd(uses []operation) timestamp {
	first := never
	for _, op := range uses {
		if op.is(release, succeeded) || op.is(revoke, succeeded) || op.Outcome.Kind == refused {
			first = min(first, op.CompletedAt)
		}
	}
	return first
}

func lowestGranted(ops []operation) uint64 {
	var lowest uint64
	for _, op := range ops {
		if op.is(acquire, granted) && (lowest == 0 || op.Outcome.Token < lowest) {
			lowest = op.Outcome.Token
		}
	}
	return lowest
}

// earliestUnseenEnd states Never early: a lease lasts until the holder's deadline, unless it is released, revoked
// or superseded.
func earliestUnseenEnd(acquired operation, uses, openAcquires []operation) timestamp {
	firstUnknown := func(kind callKind) timestamp {
		first := never
		for _, op := range uses {
			if op.is(kind, unknown) {
				first = min(first, op.InvokedAt)
			}
		}
		return first
	}
	// After the deadline, the library may send a release before the recorded one.
	if kind := confirmedEnd(uses); kind != "" && !acquired.isLibraryAcquire() {
		return firstUnknown(kind)
	}
	end := min(deadline(acquired, uses), firstUnknown(release), firstUnknown(revoke))
	for _, op := range openAcquires {
		if op.Call.Holder == acquired.Call.Holder {
			end = min(end, op.InvokedAt)
		}
	}
	return end
}

// deadline returns how long the holder may rely on its lease. It counts from when a request was sent, with the
// shortest TTL that any renewal has set or may still set.
func deadline(acquired operation, uses []operation) timestamp {
	ttl := acquired.Call.TTL
	for _, op := range uses {
		if op.is(renew, succeeded) || op.is(renew, unknown) {
			ttl = min(ttl, op.Call.TTL)
		}
	}
	until := acquired.InvokedAt + ttl
	if acquired.isLibraryAcquire() && acquired.Outcome.StartUnknown {
		// The library releases a grant that it cannot claim, so only its promises count.
		until = acquired.InvokedAt
	} else if acquired.Call.Wait > 0 && acquired.Outcome.StartUnknown {
		until = acquired.InvokedAt + min(ttl, unclaimedLease)
	}
	for _, op := range uses {
		if op.is(renew, succeeded) {
			until = max(until, op.InvokedAt+ttl)
		} else if op.Call.Kind == lease {
			until = max(until, op.Call.Until)
		}
	}
	return until
}

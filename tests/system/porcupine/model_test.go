package main

import (
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// at returns an operation that is invoked at this millisecond, and takes 5 ms if its outcome is known.
func at(ms int, call call, kind outcomeKind, token uint64) operation {
	op := operation{Resource: "r", Call: call, Outcome: outcome{Kind: kind, Token: token}}
	op.InvokedAt = timestamp(ms) * time.Millisecond
	op.CompletedAt = op.InvokedAt + 5*time.Millisecond
	if kind == unknown {
		op.CompletedAt = never
	}
	return op
}

func (op operation) until(ms int) operation {
	op.CompletedAt = timestamp(ms) * time.Millisecond
	return op
}

// asks returns an acquire with a TTL of 1,000 ms.
func asks(ms int, holder string, kind outcomeKind, token uint64) operation {
	return at(ms, call{Kind: acquire, Holder: holder, RequestID: holder, TTL: time.Second}, kind, token)
}

// resumes returns a resume of the grant 10 of the holder "a".
func resumes(ms int, kind outcomeKind, token uint64) operation {
	return at(ms, call{Kind: acquire, Holder: "a", RequestID: "receiver", TTL: time.Second, Ticket: 10}, kind, token)
}

func reads(ms int, token uint64) operation {
	return at(ms, call{Kind: inspect}, succeeded, token)
}

func presents(ms int, method callKind, token uint64, kind outcomeKind) operation {
	return at(ms, call{Kind: method, Token: token, TTL: time.Second}, kind, 0)
}

func TestTheModelsTellRightResponsesFromWrongOnes(t *testing.T) {
	type ops = []operation
	first := asks(0, "a", granted, 10)
	released := presents(10, release, 10, succeeded)
	open := asks(0, "a", unknown, 0)
	withdrawal := call{Kind: withdraw, RequestID: "a"}
	promised := at(10, call{Kind: lease, Token: 10, Until: 3 * time.Second}, succeeded, 0)
	shortened := at(10, call{Kind: renew, Token: 10, TTL: 100 * time.Millisecond}, unknown, 0)
	fromQueue := at(0, call{Kind: acquire, Holder: "a", RequestID: "a", TTL: time.Minute, Wait: time.Second}, granted, 10)
	fromQueue.Outcome.StartUnknown = true
	library := at(0, call{Kind: acquire, Holder: "a", TTL: time.Second, Wait: time.Second}, granted, 10)
	unclaimed := library
	unclaimed.Outcome.StartUnknown = true
	forgotten := presents(10, renew, 10, refused)
	forgotten.Outcome.Reason = "unknown"
	admitted := presents(0, admit, 20, succeeded)
	requires := func(mark uint64) operation { return at(50, call{Kind: admit, Token: 10}, stale, mark) }

	cases := map[string]struct {
		history      ops
		right, wrong operation
	}{
		"stale read of a released grant": {ops{first, released}, reads(12, 10), reads(20, 10)},
		"stale read of an older grant":   {ops{first, asks(1000, "b", granted, 20)}, reads(1010, 20), reads(1010, 10)},
		"stale read after an expiry":     {ops{first, reads(1000, 0)}, reads(1010, 0), reads(1010, 10)},
		"stale refusal":                  {ops{first, asks(10, "a", granted, 20)}, asks(20, "b", held, 20), asks(20, "b", held, 10)},

		"double grant":                  {ops{first}, asks(995, "b", granted, 20), asks(994, "b", granted, 20)},
		"double grant before a release": {ops{first, presents(5000, release, 10, succeeded)}, asks(5000, "b", granted, 20), asks(2000, "b", granted, 20)},
		"double grant to a slow caller": {ops{first, asks(10, "b", granted, 20).until(2000)}, reads(1000, 20), reads(500, 20)},
		"superseded by another holder":  {ops{first}, asks(10, "a", granted, 20), asks(10, "b", granted, 20)},
		"repeated token":                {ops{first, released}, asks(20, "b", granted, 11), asks(20, "b", granted, 10)},
		"falling token":                 {ops{first, released}, asks(20, "b", granted, 11), asks(20, "b", granted, 9)},

		"lost grant":                 {ops{first}, reads(995, 0), reads(994, 0)},
		"lost grant at a renewal":    {ops{first}, presents(1000, renew, 10, refused), forgotten},
		"lost grant at the register": {ops{first}, presents(10, admit, 11, ahead), presents(10, admit, 10, ahead)},
		"lost grant from the queue":  {ops{fromQueue}, reads(2000, 0), reads(1900, 0)},
		"lost renewal":               {ops{first, presents(500, renew, 10, succeeded)}, reads(1500, 0), reads(1400, 0)},
		"lost promised lease":        {ops{first, promised}, reads(3000, 0), reads(2900, 0)},

		"refusal of a free lock":    {ops{first, released}, asks(10, "b", refused, 0), asks(20, "b", refused, 0)},
		"refusal of the holder":     {ops{first}, asks(10, "b", held, 10), asks(10, "a", held, 10)},
		"renewal of an ended grant": {ops{first, released}, presents(20, renew, 10, refused), presents(20, renew, 10, succeeded)},
		"repeated release":          {ops{first, released}, presents(20, release, 10, succeeded), presents(20, release, 10, refused)},
		"released and revoked":      {ops{first, released}, presents(20, revoke, 10, refused), presents(20, revoke, 10, succeeded)},

		"effect of a failed acquire":       {ops{reads(9000, 10)}, open, asks(0, "a", failed, 0)},
		"effect of a failed release":       {ops{first, reads(400, 10), reads(500, 0)}, presents(10, release, 10, unknown), presents(10, release, 10, failed)},
		"unknown acquire acts twice":       {ops{open, reads(10, 0), reads(9000, 10)}, reads(9900, 0), reads(9900, 20)},
		"unknown acquire acts too soon":    {ops{asks(50, "a", unknown, 0)}, reads(50, 10), reads(10, 10)},
		"unknown acquire refuses too soon": {ops{asks(50, "a", unknown, 0)}, asks(9000, "b", refused, 0), asks(10, "b", refused, 0)},
		"unknown acquire takes a lock":     {ops{first, reads(500, 20)}, asks(10, "a", unknown, 0), asks(10, "b", unknown, 0)},
		"unknown revocation acts too soon": {ops{first, presents(500, revoke, 10, unknown)}, reads(500, 0), reads(400, 0)},
		"unknown renewal with a short TTL": {ops{first, shortened}, reads(110, 0), reads(50, 0)},
		"grant after a withdrawal":         {ops{open, reads(50, 10)}, at(10, withdrawal, granted, 10), at(10, withdrawal, left, 0)},

		"ticket resumed twice":       {ops{first, resumes(10, granted, 20)}, resumes(12, refused, 0), resumes(12, granted, 30)},
		"released ticket resumed":    {ops{first, released}, resumes(14, granted, 20), resumes(16, granted, 20)},
		"refused ticket resumed":     {ops{first, resumes(1000, refused, 0)}, resumes(1010, refused, 0), resumes(1010, granted, 20)},
		"refusal of a live ticket":   {ops{first}, resumes(995, refused, 0), resumes(994, refused, 0)},
		"attempt after a withdrawal": {ops{at(0, withdrawal, left, 0), asks(20, "a", unknown, 0)}, reads(50, 10), reads(10, 10)},

		"library releases a lost lease": {ops{library, presents(2000, release, 10, succeeded)}, reads(1000, 0), reads(900, 0)},
		"library cannot claim a grant":  {ops{reads(900, 0)}, unclaimed, library},
		"library misses its turn":       {ops{reads(10, 5)}, library.until(1500), first.until(1500)},

		"lower token admitted":    {ops{admitted}, presents(10, admit, 20, succeeded), presents(10, admit, 10, succeeded)},
		"mark that no call set":   {ops{admitted}, requires(20), requires(30)},
		"unknown admit is undone": {ops{presents(0, admit, 20, unknown), requires(20)}, presents(10, admit, 10, succeeded), presents(60, admit, 10, succeeded)},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if result := judge(append(c.history, c.right)); result != porcupine.Ok {
				t.Errorf("with the right operation %v: %s", c.right, result)
			}
			if result := judge(append(c.history, c.wrong)); result != porcupine.Illegal {
				t.Errorf("with the wrong operation %v: %s", c.wrong, result)
			}
		})
	}
}

func TestManyUnknownOutcomesDoNotPreventAVerdict(t *testing.T) {
	var ops []operation
	for ms := range 500 {
		ops = append(ops, asks(ms, "b", unknown, 0))
	}
	ops = append(ops, asks(1000, "a", granted, 10), reads(1010, 0))
	if result := judge(ops); result != porcupine.Illegal {
		t.Errorf("a lost grant: %s", result)
	}
}

func judge(ops []operation) porcupine.CheckResult {
	lock, register := split(ops, &coverage{})
	result, _ := lock.search(searchTimeout)
	if result == porcupine.Ok {
		result, _ = register.search(searchTimeout)
	}
	return result
}

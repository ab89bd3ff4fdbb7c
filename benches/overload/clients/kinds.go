package main

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// A request describes one hold.
type request struct {
	// op is the command of a driver, and id is unique.
	op, id, resource string
	slots            int
	wait             time.Duration
	// deadline is when the caller gives up, or zero.
	deadline time.Time
}

// A holder is a client that takes any kind of hold.
type holder interface {
	// keep takes a lock for the rest of the run, and calls lost if it ends earlier.
	keep(name string, ttl time.Duration, lost func()) error
	// hold calls answered once, as soon as the hold has begun or failed. It then ends the hold, and returns.
	hold(r request, answered func(error))
}

// A kind describes the holds of a load.
type kind struct {
	// names is the number of resources that the holds share. With 0, each hold has a new one.
	names, slots   int
	shared         bool
	wait, deadline time.Duration
}

const (
	longWait = 10 * time.Second
	// exclusiveEvery is the number of holds of a shared lock for each exclusive one.
	exclusiveEvery = 50
)

var kinds = map[string]kind{
	"free":      {},
	"waits":     {wait: longWait},
	"deadlines": {deadline: time.Second},
	"contended": {wait: longWait, names: 20},
	"shared":    {wait: longWait, names: 100, shared: true},
	"slots":     {wait: longWait, names: 100, slots: 8},
}

// request returns a new hold that is due at this time.
func (k kind) request(due time.Time) request {
	number := jobs.Add(1)
	r := request{op: "hold", id: fmt.Sprint(number), resource: fmt.Sprint("busy/job/", number), slots: k.slots, wait: k.wait}
	if k.names > 0 {
		r.resource = fmt.Sprint("busy/job/", rand.IntN(k.names))
	}
	if k.deadline > 0 {
		r.deadline = due.Add(k.deadline)
	}
	switch {
	case k.slots > 0:
		r.op = "hold_slot"
	case k.shared && rand.IntN(exclusiveEvery) == 0:
		r.op = "hold_exclusive"
	case k.shared:
		r.op = "hold_shared"
	}
	return r
}

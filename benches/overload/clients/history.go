package main

// This file has the arithmetic of a recovery. It reads no clock.

import "time"

const (
	// A hold is prompt if it begins within promptWithin. A second is healthy if healthyPercent of the holds due in it are prompt.
	promptWithin   = time.Second
	healthyPercent = 90
	// The cluster has recovered after so many healthy seconds in a row.
	healthySeconds = 10
	// The goal is to recover within twice the ideal time, plus this many seconds.
	goalMargin = 15
	// settleSeconds after a recovery still count for its calls, because the releases of its last holds come later.
	settleSeconds = 2
)

type holdState int

const (
	open holdState = iota
	granted
	failed
)

// A record describes one hold. Its times count from the start of the load.
type record struct {
	due   time.Duration
	state holdState
	// answered is when the state changed.
	answered time.Duration
}

func (r record) isPrompt() bool { return r.state == granted && r.answered-r.due <= promptWithin }

// A second sums up one second of the load.
type second struct {
	// started holds were due in this second, and prompt is a part of them.
	started, prompt int
	// granted and failed holds were answered in this second, whenever they were due.
	granted, failed int
	// open holds had no answer at the end of this second.
	open int
	// calls is the number of calls that the nodes had answered by the end of this second, since their start.
	calls int
}

func (s second) isHealthy() bool { return 100*s.prompt >= healthyPercent*s.started }

// A history has the seconds since the start of the load.
type history []second

// summarize returns one second for each element of calls. The last one must have ended at least promptWithin ago.
func summarize(records []record, calls []int) history {
	h := make(history, len(calls))
	at := func(t time.Duration) *second {
		if n := int(t / time.Second); n < len(h) {
			return &h[n]
		}
		return new(second)
	}
	for _, r := range records {
		at(r.due).started++
		if r.isPrompt() {
			at(r.due).prompt++
		}
		switch r.state {
		case granted:
			at(r.answered).granted++
		case failed:
			at(r.answered).failed++
		}
	}
	unanswered := 0
	for n := range h {
		unanswered += h[n].started - h[n].granted - h[n].failed
		h[n].open, h[n].calls = unanswered, calls[n]
	}
	return h
}

// healthyTail returns how many of the last seconds are healthy.
func (h history) healthyTail() int {
	n := 0
	for n < len(h) && h[len(h)-1-n].isHealthy() {
		n++
	}
	return n
}

// A trial is a steady load, which a trigger disturbs from the second `from` until just before the second `until`.
type trial struct {
	capacity, rate int
	from, until    int
	isFreeze       bool
}

// A verdict describes the recovery so far.
type verdict struct {
	// seconds count from the end of the trigger to the end of the last second that was not healthy.
	seconds     int
	isRecovered bool
	// ideal is the seconds in which the spare capacity could serve the holds that were open at the end of the trigger.
	ideal float64
	// callsPerHold covers the trigger and the recovery. It divides by the granted holds: those that fail without a call would
	// make the others look cheap.
	callsPerHold float64
	// failed counts since the start of the trigger, and open at the end of the history.
	failed, open int
}

func (v verdict) goal() float64 { return 2*v.ideal + goalMargin }

func (v verdict) meetsGoal() bool { return v.isRecovered && float64(v.seconds) <= v.goal() }

// judge needs a history that includes the whole trigger.
func (t trial) judge(h history) verdict {
	after := h[t.until:]
	v := verdict{
		seconds:     len(after) - after.healthyTail(),
		isRecovered: after.healthyTail() >= healthySeconds,
		ideal:       float64(h[t.until-1].open) / float64(t.capacity-t.rate),
		open:        h[len(h)-1].open,
	}
	end, holds := min(t.until+v.seconds+settleSeconds, len(h)), 0
	for n := t.from; n < len(h); n++ {
		v.failed += h[n].failed
		if n < end {
			holds += h[n].granted
		}
	}
	v.callsPerHold = float64(h[end-1].calls-h[t.from-1].calls) / float64(max(holds, 1))
	return v
}

// isOver says whether the load can end. It gives up on a recovery that takes longer than both the limit and the goal.
func (t trial) isOver(h history, limit int) bool {
	if len(h) <= t.until {
		return false
	}
	v := t.judge(h)
	limit = max(limit, int(v.goal()))
	if !v.isRecovered {
		return v.seconds > limit
	}
	// Old holds can still fail while new ones are prompt.
	return v.open <= t.rate || len(h)-t.until > limit
}

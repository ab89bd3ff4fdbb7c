package fencepost

import (
	"sync"
	"time"
)

// An outageReporter makes an outage visible for a candidate for leader, whose call never fails. It
// uses a timer, because an attempt at a frozen node can take longer than the timeout. Other holds
// have a nil reporter, which does nothing.
type outageReporter struct {
	hold     *hold
	resource string

	mu      sync.Mutex
	current *currentOutage // nil while the cluster answers
}

type currentOutage struct {
	timer   *time.Timer
	failure error // of the last attempt
	warned  bool
}

// record takes the failure of an attempt, and returns whether it is part of an outage that r reports.
func (r *outageReporter) record(failure *CallError) bool {
	if r == nil || r.hold.client.reasonOf(failure) != ReasonUnavailable {
		r.end()
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current == nil {
		o := &currentOutage{}
		r.current, o.timer = o, time.AfterFunc(r.hold.callTimeout(), func() { r.report(o) })
	}
	r.current.failure = failure
	return true
}

func (r *outageReporter) report(o *currentOutage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current != o {
		return
	}
	c := r.hold.client
	if !o.warned {
		o.warned = true
		c.log.warnAbout(r.resource, warningCause{message: "a candidate for leader cannot reach the cluster; retrying"}, "error", o.failure)
	}
	if c.events != nil {
		c.events.report(Event{Kind: EventNotAcquired, Resource: r.resource, Duration: c.now() - r.hold.beganAt, Error: o.failure, Reason: ReasonUnavailable})
	}
	o.timer.Reset(r.hold.callTimeout())
}

// end stops the reports until the next failure.
func (r *outageReporter) end() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current != nil {
		r.current.timer.Stop()
		r.current = nil
	}
}

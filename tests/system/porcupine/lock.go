package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// A lockModel specifies the lock of one resource, as issuer.proto describes it.
type lockModel struct {
	grants map[uint64]grant
}

type lockState struct {
	// The token of the latest grant, or 0.
	token uint64
	live  bool
	// The time that the unseen ends so far require. An operation that completed earlier cannot follow them.
	now timestamp
}

func newLockModel(ops []operation) porcupine.Model {
	model := lockModel{collectGrants(ops)}
	return porcupine.Model{
		Init: func() any { return lockState{} },
		Step: func(state, input, _ any) (bool, any) {
			op := input.(operation)
			legal, next := model.step(state.(lockState), op)
			return legal && next.now <= op.CompletedAt, next
		},
		DescribeState: func(state any) string { return model.describe(state.(lockState)) },
	}
}

// isLockStep returns whether the outcome depends on the state of the lock.
func isLockStep(op operation, ops []operation) bool {
	switch {
	case op.isRefusedResume():
		return true
	case op.is(acquire, held), op.is(acquire, refused):
		return op.Outcome.Token != 0 || !mayHaveUnseenCause(op, ops)
	case op.Call.Kind == acquire, op.Call.Kind == withdraw:
		return op.Outcome.Kind == granted
	case op.Call.Kind == admit, op.Call.Kind == lease:
		return op.Outcome.Kind == ahead
	default:
		return op.Outcome.Kind == succeeded || op.Outcome.Kind == refused
	}
}

func (s lockState) isLive(token uint64) bool {
	return s.live && s.token == token
}

func (m lockModel) step(s lockState, op operation) (bool, lockState) {
	presented, returned := op.Call.Token, op.Outcome.Token
	current := m.grants[s.token]
	switch {
	case op.is(acquire, granted):
		supersedes := current.holder == op.Call.Holder && current.endedBy == ""
		if !supersedes {
			s = m.endUnseen(s)
		}
		// Tokens rise, so the grants have only one possible order.
		isNext := m.grants[returned].previous == s.token
		return isNext && m.isResumedOnce(op), lockState{token: returned, live: true, now: s.now}

	case op.isRefusedResume():
		if s.token == op.Call.Ticket {
			s = m.endUnseen(s)
		}
		return op.Call.Ticket <= s.token, s

	case op.Call.Kind == acquire:
		return s.live && current.holder != op.Call.Holder && (returned == 0 || returned == s.token), s

	case op.is(inspect, succeeded) && returned == 0:
		return true, m.endUnseen(s)

	case op.is(inspect, succeeded), op.is(withdraw, granted):
		return s.isLive(returned), s

	case op.is(renew, succeeded):
		return s.isLive(presented), s

	case op.is(release, succeeded), op.is(revoke, succeeded):
		// A repeated call succeeds again, and never affects a newer grant.
		if s.token == presented {
			s.live = false
		}
		return presented <= s.token && m.grants[presented].endedBy == op.Call.Kind, s

	case op.Outcome.Kind == refused:
		if s.token == presented {
			s = m.endUnseen(s)
		}
		// The cluster may forget an ended grant, and the proto does not say when.
		isForgotten := op.Outcome.Reason == "unknown"
		endedOtherwise := presented <= s.token && m.grants[presented].endedBy != op.Call.Kind
		return isForgotten || endedOtherwise, s

	case op.is(admit, ahead):
		return presented > s.token, s
	}
	panic(fmt.Sprintf("not a step of the lock: %v", op))
}

// isResumedOnce states Resumed once for a granted acquire. Its ticket may have ended during the call.
func (m lockModel) isResumedOnce(op operation) bool {
	if op.Call.Ticket == 0 {
		return true
	}
	ticket := m.grants[op.Call.Ticket]
	return op.Outcome.Token == ticket.resumedAs && op.Outcome.Token > op.Call.Ticket && op.InvokedAt <= ticket.endSeenAt
}

// endUnseen lets time pass until the live grant may have ended. A grant ends only when a response requires it,
// which keeps the model deterministic.
func (m lockModel) endUnseen(s lockState) lockState {
	if s.live {
		s.live = false
		s.now = max(s.now, m.grants[s.token].mayEndAt)
	}
	return s
}

func (m lockModel) describe(s lockState) string {
	current := m.grants[s.token]
	switch {
	case !s.live:
		return fmt.Sprintf("free after %d", s.token)
	case current.mayEndAt == never:
		return fmt.Sprintf("%q holds %d until the call of %s", current.holder, s.token, current.endedBy)
	default:
		return fmt.Sprintf("%q holds %d, which may end from %v on", current.holder, s.token, current.mayEndAt)
	}
}

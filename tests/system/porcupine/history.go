package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"
)

// A timestamp is the time since the start of a run, on the one clock of all clients.
type timestamp = time.Duration

const never = timestamp(math.MaxInt64)

// An operation is one line that tests/support/history/export.rs writes. It spans all attempts of a request.
type operation struct {
	Client      int
	Resource    string
	InvokedAt   timestamp `json:"invoked_at"`
	CompletedAt timestamp `json:"completed_at"`
	Call        call
	Outcome     outcome
}

type call struct {
	Kind      callKind
	Holder    string
	RequestID string `json:"request_id"`
	Token     uint64
	TTL       time.Duration
	Wait      time.Duration
	Until     timestamp
	// For an acquire that resumes a ticket, the token of the ticket.
	Ticket uint64
}

type callKind string

const (
	acquire  callKind = "acquire"
	withdraw callKind = "withdraw"
	renew    callKind = "renew"
	release  callKind = "release"
	revoke   callKind = "revoke"
	inspect  callKind = "inspect"
	admit    callKind = "admit"
	// Not a call: the client library or the JSON API has promised the lease up to call.Until.
	lease callKind = "lease"
)

type outcome struct {
	Kind outcomeKind
	// The token that the response names, or 0.
	Token uint64
	// The grant was replayed, or may have come from the queue.
	StartUnknown bool `json:"start_unknown"`
	Reason       string
}

type outcomeKind string

const (
	succeeded outcomeKind = "ok"
	granted   outcomeKind = "granted"
	held      outcomeKind = "held"
	left      outcomeKind = "left"
	refused   outcomeKind = "refused"
	stale     outcomeKind = "stale"
	ahead     outcomeKind = "ahead"
	// An error that rules out any effect.
	failed outcomeKind = "failed"
	// The call may take effect at any time after its invocation, or never.
	unknown outcomeKind = "unknown"
)

// The outcomes that the models handle. Any other one is an error, so that a new kind does not pass unchecked.
var outcomesOf = map[callKind][]outcomeKind{
	acquire:  {granted, held, refused, left, failed, unknown},
	withdraw: {granted, refused, left, failed, unknown},
	renew:    {succeeded, refused, failed, unknown},
	release:  {succeeded, refused, failed, unknown},
	revoke:   {succeeded, refused, failed, unknown},
	inspect:  {succeeded, failed, unknown},
	admit:    {succeeded, stale, ahead, failed, unknown},
	lease:    {succeeded},
}

func (op operation) is(call callKind, outcome outcomeKind) bool {
	return op.Call.Kind == call && op.Outcome.Kind == outcome
}

func (op operation) isRefusedResume() bool {
	return op.is(acquire, refused) && op.Call.Ticket != 0
}

// isLibraryAcquire returns whether the operation is a call of the client library, whose requests are not recorded.
func (op operation) isLibraryAcquire() bool {
	return op.Call.Kind == acquire && op.Call.RequestID == ""
}

// String returns the label of the operation in a picture.
func (op operation) String() string {
	argument, detail := op.Call.Holder, op.Outcome.Reason
	if op.Call.Token != 0 {
		argument = fmt.Sprint(op.Call.Token)
	}
	if op.Call.Ticket != 0 {
		argument = fmt.Sprintf("%s, ticket %d", argument, op.Call.Ticket)
	}
	if op.Outcome.Token != 0 {
		detail = fmt.Sprint(op.Outcome.Token)
	} else if op.is(inspect, succeeded) {
		detail = "free"
	}
	return fmt.Sprintf("%s(%s): %s %s", op.Call.Kind, argument, op.Outcome.Kind, detail)
}

// readHistory returns the operations of each resource.
func readHistory(path string) (map[string][]operation, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	decoder := json.NewDecoder(file)
	decoder.DisallowUnknownFields()
	history := map[string][]operation{}
	for line := 1; ; line++ {
		var op operation
		if err := decoder.Decode(&op); err == io.EOF {
			return history, nil
		} else if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		if !slices.Contains(outcomesOf[op.Call.Kind], op.Outcome.Kind) {
			return nil, fmt.Errorf("line %d: the model has no rule for %v", line, op)
		}
		if op.Outcome.Kind == unknown {
			op.CompletedAt = never
		}
		if op.CompletedAt < op.InvokedAt {
			return nil, fmt.Errorf("line %d: the operation completes before its invocation", line)
		}
		history[op.Resource] = append(history[op.Resource], op)
	}
}

func filter(ops []operation, keep func(operation) bool) []operation {
	var kept []operation
	for _, op := range ops {
		if keep(op) {
			kept = append(kept, op)
		}
	}
	return kept
}

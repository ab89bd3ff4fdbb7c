package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// A partition is the input of one search: the lock or the guard register of one resource.
type partition struct {
	name  string
	model porcupine.Model
	steps []operation
}

// A coverage counts the recorded operations by their part in the check.
type coverage struct {
	total, ordered, leases, open int
}

func (c coverage) String() string {
	return fmt.Sprintf("checked %d of %d operations (%d calls, %d promised leases); %d stay open, %d fit any state",
		c.ordered+c.leases, c.total, c.ordered, c.leases, c.open, c.total-c.ordered-c.leases-c.open)
}

// split returns the partitions of one resource, and adds its operations to the counts.
func split(recorded []operation, counts *coverage) (lock, register partition) {
	ops := settleWithdrawn(recorded)
	inferred := inferGrants(ops)
	lock = partition{name: "lock", model: newLockModel(slices.Concat(ops, inferred)), steps: inferred}
	register = partition{name: "register", model: newRegisterModel(ops)}
	for _, op := range ops {
		counts.total++
		switch {
		case isLockStep(op, ops):
			lock.steps = append(lock.steps, op)
			counts.ordered++
		case isRegisterStep(op):
			register.steps = append(register.steps, op)
			counts.ordered++
		case op.Call.Kind == lease:
			counts.leases++
		case op.Outcome.Kind == unknown:
			counts.open++
		}
	}
	return lock, register
}

func (p partition) search(timeout time.Duration) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	// The picture needs clients that are numbered from 0.
	rows := map[int]int{}
	var history []porcupine.Operation
	for _, op := range p.steps {
		if _, found := rows[op.Client]; !found {
			rows[op.Client] = len(rows)
		}
		history = append(history, porcupine.Operation{
			ClientId: rows[op.Client],
			Input:    op,
			Call:     int64(op.InvokedAt),
			Return:   int64(op.CompletedAt),
		})
	}
	return porcupine.CheckOperationsVerbose(p.model, history, timeout)
}

// check fails unless the search finds a legal order in time. On a failure it writes the picture.
func (p partition) check(timeout time.Duration, picture string) error {
	result, info := p.search(timeout)
	if result == porcupine.Ok {
		return nil
	}
	problem := "not linearizable"
	if result == porcupine.Unknown {
		problem = fmt.Sprintf("the search timed out after %v", timeout)
	}
	p.model.DescribeOperation = func(input, _ any) string { return fmt.Sprint(input) }
	if err := porcupine.VisualizePath(p.model, info, picture); err != nil {
		return fmt.Errorf("%s, and the picture cannot be written: %w", problem, err)
	}
	return fmt.Errorf("%s: see %s", problem, picture)
}

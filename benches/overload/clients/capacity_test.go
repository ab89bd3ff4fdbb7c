package main

import "testing"

func TestTheFirstCapacityWithTheWholeKeyCounts(t *testing.T) {
	const text = "go/free/150 900\ngo/free/15 1000\ngo/free/15 1100\n"
	if got := findCapacity(text, "go/free/15"); got != 1000 {
		t.Errorf("got %d", got)
	}
	if got := findCapacity(text, "go/free/1"); got != 0 {
		t.Errorf("an unknown key gave %d", got)
	}
}

func TestTheMeasurementRepeatsUntilItStopsImproving(t *testing.T) {
	results := []int{100, 200, 220, 210, 900}
	got := bestOf(func() (next int) {
		next, results = results[0], results[1:]
		return next
	})
	if got != 220 {
		t.Errorf("got %d", got)
	}
}

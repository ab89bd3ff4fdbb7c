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

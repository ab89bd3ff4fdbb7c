package main

import (
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestAHoldIsPromptInTheSecondWhenItWasDueAndAnsweredInAnother(t *testing.T) {
	got := summarize([]record{
		{due: 900 * ms, state: granted, answered: 1900 * ms},
		{due: 900 * ms, state: granted, answered: 1901 * ms},
		{due: 950 * ms, state: failed, answered: 960 * ms},
		{due: 1000 * ms},
		{due: 1500 * ms, state: granted, answered: 2100 * ms},
		{due: 2000 * ms, state: granted, answered: 2001 * ms},
	}, []int{7, 9})
	want := history{
		{started: 3, prompt: 1, failed: 1, open: 2, calls: 7},
		{started: 2, prompt: 1, granted: 2, open: 2, calls: 9},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// freeze has a backlog of 500, so the ideal is 2.5 s and the goal 20 s.
var freeze = trial{capacity: 300, rate: 100, from: 1, until: 3, isFreeze: true}

// afterFreeze returns a history with so many prompt holds, of 100, in each second after the freeze. Each takes two calls.
func afterFreeze(prompt ...[]int) history {
	h := history{
		{started: 100, prompt: 100, granted: 99, failed: 1, calls: 1000},
		{started: 300, open: 300, calls: 1000},
		{started: 300, failed: 100, open: 500, calls: 1000},
	}
	for n, prompt := range slices.Concat(prompt...) {
		h = append(h, second{started: 100, prompt: prompt, granted: 100, calls: 1200 + 200*n})
	}
	return h
}

func seconds(count, prompt int) []int { return slices.Repeat([]int{prompt}, count) }

func TestTheRecoveryEndsWithTheLastSecondBelowNinetyPercent(t *testing.T) {
	got := freeze.judge(afterFreeze(seconds(3, 0), seconds(4, 100), seconds(1, 89), seconds(10, 90)))
	if want := (verdict{seconds: 8, isRecovered: true, ideal: 2.5, callsPerHold: 2, failed: 100}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestTheGoalIsTwiceTheIdealPlusFifteenSeconds(t *testing.T) {
	for _, c := range []struct {
		late, healthy int
		want          bool
	}{{0, 10, true}, {20, 10, true}, {21, 10, false}, {1, 9, false}} {
		if got := freeze.judge(afterFreeze(seconds(c.late, 0), seconds(c.healthy, 100))).meetsGoal(); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestNeitherFailedHoldsNorLaterSecondsHideTheCallsOfARecovery(t *testing.T) {
	h := afterFreeze(seconds(3, 0), seconds(10, 100))
	for n := freeze.until; n < len(h); n++ {
		h[n].calls += 500
		h[n].failed = 10
	}
	if got := freeze.judge(h).callsPerHold; got != 3 {
		t.Errorf("1,500 calls for 500 holds gave %v", got)
	}
}

func TestTheLoadEndsAfterARecoveryOrAfterTheLimitAndTheGoal(t *testing.T) {
	for _, c := range []struct {
		late, healthy, open, limit int
		want                       bool
	}{
		{0, 0, 0, 0, false},
		{5, 9, 0, 60, false},
		{5, 10, 0, 60, true},
		{5, 10, 101, 60, false},
		{5, 56, 101, 60, true},
		{60, 5, 0, 60, false},
		{61, 0, 0, 60, true},
		{20, 0, 0, 0, false},
		{21, 0, 0, 0, true},
	} {
		h := afterFreeze(seconds(c.late, 0), seconds(c.healthy, 100))
		h[len(h)-1].open += c.open
		if got := freeze.isOver(h, c.limit); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

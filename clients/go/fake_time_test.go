//go:build go1.26

package fencepost

import (
	"testing"
	"testing/synctest"
	"time"
)

func simulate(t *testing.T, script func(*exchange), test func(*fake)) {
	setup{}.simulate(t, script, test)
}

// simulate runs a test in simulated time, so that it can assert exact times.
func (s setup) simulate(t *testing.T, script func(*exchange), test func(*fake)) {
	synctest.Test(t, func(t *testing.T) {
		s.run(t, script, func(f *fake) {
			defer time.Sleep(time.Minute) // Lets gRPC's goroutines end.
			defer f.Close()
			test(f)
		})
	})
}

package fencepost

import (
	"math/rand/v2"
	"time"
)

const (
	// The pause after a new connection, to which jitter adds up to the same time again.
	minDialPause = time.Second
	maxDialPause = 16 * time.Second
	// dialMemory is the time without a new connection after which the pauses start again.
	dialMemory = time.Minute
	// handshakeGrace is how long new work leaves a silent handshake alone.
	handshakeGrace = 5 * time.Second
)

// A dialLimit spaces the connections that timeouts of new work open to one node, because handshakes
// make a slow node slower. Urgent calls do not wait for it.
type dialLimit struct {
	lastAt, nextAt time.Time
	pause          time.Duration
}

func (l *dialLimit) opened() {
	if time.Since(l.lastAt) >= dialMemory {
		l.pause = 0
	}
	l.pause = min(max(2*l.pause, minDialPause), maxDialPause)
	l.lastAt = time.Now()
	l.nextAt = l.lastAt.Add(l.pause + rand.N(l.pause))
}

func (l *dialLimit) timeUntilNext() time.Duration { return time.Until(l.nextAt) }

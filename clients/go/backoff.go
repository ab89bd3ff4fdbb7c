package fencepost

import (
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	minPause          = 30 * time.Millisecond
	maxPause          = 500 * time.Millisecond
	maxAttemptTimeout = 16 * time.Second
)

// backoff has the pause and the timeout for the attempts of one call. A round is one attempt at
// each node.
type backoff struct {
	pause, timeout time.Duration
	hadTimeout     bool // in an earlier round
	rounds         int  // that have failed

	// The current round.
	failures            int
	timedOut, responded bool
}

// failed records an attempt, and returns the pause before the next.
func (b *backoff) failed(err error, roundLength int) time.Duration {
	pause := b.pause - rand.N(b.pause/4)
	if status.Code(err) == codes.DeadlineExceeded {
		b.timedOut = true
	} else if errorInfo(err) != nil {
		b.responded = true
	}
	if b.failures++; b.failures >= roundLength {
		timeout := b.timeout
		// The nodes or the link may be slow instead of dead. One round with both timeouts and refusals
		// is usual during an election. After that, the refusing node may be isolated.
		if b.timedOut && (!b.responded || b.hadTimeout) {
			timeout = min(2*timeout, maxAttemptTimeout)
		}
		*b = backoff{pause: min(2*b.pause, maxPause), timeout: timeout, hadTimeout: b.hadTimeout || b.timedOut, rounds: b.rounds + 1}
	}
	if requested, ok := retryAfter(err); ok {
		if isOverloaded(err) {
			requested += rand.N(requested/2 + 1) // A node refuses many calls at once.
		}
		return max(pause, requested)
	}
	return pause
}

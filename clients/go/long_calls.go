package fencepost

import (
	"slices"
	"sync"
	"time"
)

// A long call is a single call that stays open: a waiting Acquire that is not on a stream, or a watch. Proxies
// allow as few as 100 calls on a connection, and gRPC queues further ones without an error. So long calls must never
// fill a connection, or renewals and probes would wait behind them.

const (
	// maxMainLongCalls leaves most of a node's main connection to the other calls.
	maxMainLongCalls = 32
	// maxExtraLongCalls leaves room for the probes of an extra connection, which carries nothing else.
	maxExtraLongCalls = 96
	extraIdleTimeout  = 10 * time.Second
)

// longCalls spreads the long calls of a main connection over that connection and its extra ones. gRPC shares no
// TCP connection between channels. A main connection that replaces another starts without extra ones.
type longCalls struct {
	main *connection

	mu        sync.Mutex
	onMain    int
	extras    []*extraConnection // the oldest first
	isRetired bool               // the node has replaced the main connection
	isClosed  bool
}

// An extraConnection has fields that the mutex of its longCalls guards.
type extraConnection struct {
	*connection
	calls     int
	hasFailed bool        // it takes no new calls
	idle      *time.Timer // closes it; nil while it has calls
}

// enter returns the connection for a long call. After a success, the caller must leave.
func (l *longCalls) enter() (*connection, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.onMain < maxMainLongCalls || l.isClosed { // A closed connection fails the call.
		l.onMain++
		return l.main, nil
	}
	i := slices.IndexFunc(l.extras, func(e *extraConnection) bool { return !e.hasFailed && e.calls < maxExtraLongCalls })
	if i < 0 {
		conn, err := newConnection(l.main.router, l.main.endpoint, l.main.address)
		if err != nil {
			return nil, err
		}
		conn.main = l.main
		i, l.extras = len(l.extras), append(l.extras, &extraConnection{connection: conn})
	}
	e := l.extras[i]
	if e.calls++; e.idle != nil {
		e.idle.Stop()
		e.idle = nil
	}
	return e.connection, nil
}

func (l *longCalls) leave(conn *connection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if conn == l.main {
		l.onMain--
		return
	}
	i := slices.IndexFunc(l.extras, func(e *extraConnection) bool { return e.connection == conn })
	e := l.extras[i]
	if e.calls--; e.calls == 0 {
		e.idle = time.AfterFunc(extraIdleTimeout, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.closeIdleLocked(func(other *extraConnection) bool { return other == e })
		})
		l.closeIdleLocked(func(e *extraConnection) bool { return e.hasFailed || l.isRetired || l.isClosed })
	}
}

// fail follows a failed probe. An extra connection then takes no new calls, and closes after its last one.
func (l *longCalls) fail(conn *connection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.extras {
		e.hasFailed = e.hasFailed || e.connection == conn
	}
	l.closeIdleLocked(func(e *extraConnection) bool { return e.hasFailed })
}

// retire closes each extra connection after its last call.
func (l *longCalls) retire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isRetired = true
	l.closeIdleLocked(func(*extraConnection) bool { return true })
}

// close ends the calls on the extra connections. It does not wait for one that is stuck.
func (l *longCalls) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isClosed = true
	l.closeIdleLocked(func(*extraConnection) bool { return true })
	for _, e := range l.extras {
		go e.Close()
	}
}

func (l *longCalls) closeIdleLocked(isDue func(*extraConnection) bool) {
	l.extras = slices.DeleteFunc(l.extras, func(e *extraConnection) bool {
		if e.calls > 0 || !isDue(e) {
			return false
		}
		e.idle.Stop()
		e.done()
		return true
	})
}

package fencepost

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	warningInterval = 30 * time.Second
	// maxWarnings bounds the backlog of a blocked handler. It has room for all cleanup that Close gives up.
	maxWarnings = 2 * maxFailedCleanups
	// flushGrace is how long Close or a hold waits for the handler, which may be its caller.
	flushGrace = time.Second
)

// A logger passes warnings to log/slog in the background. The application's handler may block,
// panic or call the client, and none of this must stop a renewal or a call.
type logger struct {
	failureAt recent

	mu      sync.Mutex
	backlog []func()
	idle    chan struct{} // closed when the backlog is written; nil without one
}

func (l *logger) warn(message string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.backlog) < maxWarnings {
		l.backlog = append(l.backlog, func() { slog.Warn("fencepost: "+message, args...) })
	}
	if l.idle == nil {
		l.idle = make(chan struct{})
		go l.writeNext()
	}
}

// keepsFailing logs one failure in each warningInterval, however many calls fail.
func (l *logger) keepsFailing(err error) {
	last := l.failureAt.Load()
	if (last == nil || time.Since(*last) >= warningInterval) && l.failureAt.CompareAndSwap(last, new(time.Now())) {
		l.warn("a call keeps failing; retrying", "error", err)
	}
}

func (l *logger) writeNext() {
	l.mu.Lock()
	if len(l.backlog) == 0 {
		close(l.idle)
		l.backlog, l.idle = nil, nil
		l.mu.Unlock()
		return
	}
	write := l.backlog[0]
	l.backlog = l.backlog[1:]
	l.mu.Unlock()
	defer func() {
		_ = recover()    // Only the broken handler could report it.
		go l.writeNext() // A loop would not survive runtime.Goexit.
	}()
	write()
}

func (l *logger) flush(ctx context.Context) {
	l.mu.Lock()
	idle := l.idle
	l.mu.Unlock()
	if idle != nil {
		await(ctx, idle, flushGrace)
	}
}

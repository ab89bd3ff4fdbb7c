package fencepost

import (
	"context"
	"sync"
	"time"
)

// flushGrace is how long Close or a hold waits for a log handler or a listener, which may be its caller.
const flushGrace = time.Second

// A callbackQueue runs code of the application in order, in the background. That code may block,
// panic or call the client, and none of this must stop a renewal or a call.
type callbackQueue struct {
	onPanic func(value any) // may be nil

	mu      sync.Mutex
	backlog []func()
	idle    chan struct{} // closed when the backlog has run; nil without one
}

// offer adds a callback, unless the backlog has reached the limit.
func (q *callbackQueue) offer(callback func(), limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.backlog) >= limit {
		return false
	}
	q.backlog = append(q.backlog, callback)
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.runNext()
	}
	return true
}

func (q *callbackQueue) runNext() {
	q.mu.Lock()
	if len(q.backlog) == 0 {
		close(q.idle)
		q.backlog, q.idle = nil, nil
		q.mu.Unlock()
		return
	}
	callback := q.backlog[0]
	q.backlog = q.backlog[1:]
	q.mu.Unlock()
	defer func() {
		if value := recover(); value != nil && q.onPanic != nil {
			q.onPanic(value)
		}
		go q.runNext() // A loop would not survive runtime.Goexit.
	}()
	callback()
}

func (q *callbackQueue) flush(ctx context.Context) {
	q.mu.Lock()
	idle := q.idle
	q.mu.Unlock()
	if idle != nil {
		await(ctx, idle, flushGrace)
	}
}

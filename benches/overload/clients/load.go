package main

import (
	"log"
	"sync"
	"sync/atomic"
	"time"
)

// A load starts holds at a given rate, however many are still open, and records them.
type load struct {
	clients []holder
	kind    kind
	began   time.Time

	releasing atomic.Int64
	mu        sync.Mutex
	records   []record
}

// offer spreads so many holds over the second n, and returns at its end. A hold that starts late counts from when it was due.
func (l *load) offer(n, holds int) {
	start := time.Duration(n) * time.Second
	for i := range holds {
		due := start + time.Duration(i)*time.Second/time.Duration(holds)
		time.Sleep(time.Until(l.began.Add(due)))
		l.mu.Lock()
		number := len(l.records)
		l.records = append(l.records, record{due: due})
		l.mu.Unlock()
		go l.hold(number, due)
	}
	time.Sleep(time.Until(l.began.Add(start + time.Second)))
}

func (l *load) hold(number int, due time.Duration) {
	state := granted
	l.clients[number%len(l.clients)].hold(l.kind.request(l.began.Add(due)), func(err error) {
		answered := time.Since(l.began)
		if err == nil {
			l.releasing.Add(1)
		} else {
			state = failed
			log.Printf("a hold of second %d has failed: %v", due/time.Second, err)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.records[number] = record{due, state, answered}
	})
	if state == granted {
		l.releasing.Add(-1)
	}
}

func (l *load) history(calls []int) history {
	l.mu.Lock()
	defer l.mu.Unlock()
	return summarize(l.records, calls)
}

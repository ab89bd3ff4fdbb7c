package fencepost

import "sync"

// This file has what the oldest supported Go lacks.

// pointerTo is new(value) of Go 1.26.
func pointerTo[T any](value T) *T { return &value }

// A waitGroup is the [sync.WaitGroup] of Go 1.25.
type waitGroup struct{ sync.WaitGroup }

func (g *waitGroup) Go(f func()) {
	g.Add(1)
	go func() {
		defer g.Done()
		f()
	}()
}

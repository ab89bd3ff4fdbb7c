package main

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"sync"
	"time"
)

// A driver is a process with the library of another language. docs/writing-a-client.md describes its messages.
// It ends with its input, so with this program.
type driver struct {
	mu       sync.Mutex
	commands *json.Encoder
	holds    sync.Map // a chan event for each id, which is the name of the lock
}

type event struct{ ID, Event, Message string }

func startDriver(program string) client {
	process := exec.Command(program)
	process.Stderr = os.Stderr
	d := &driver{commands: json.NewEncoder(must(process.StdinPipe()))}
	events := json.NewDecoder(must(process.StdoutPipe()))
	check(process.Start())
	check(events.Decode(new(event))) // It is ready.
	go func() {
		for {
			var e event
			check(events.Decode(&e))
			if hold, found := d.holds.Load(e.ID); found {
				hold.(chan event) <- e
			}
		}
	}()
	return d
}

func (d *driver) send(command map[string]any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	check(d.commands.Encode(command))
}

// hold returns the later events of the lock.
func (d *driver) hold(name string, ttl time.Duration) (<-chan event, error) {
	events := make(chan event, 3) // held, lost and released
	d.holds.Store(name, events)
	d.send(map[string]any{"op": "hold", "id": name, "resource": name, "ttl_ms": ttl.Milliseconds(), "wait_ms": 0})
	if e := <-events; e.Event != "held" {
		return nil, errors.New(e.Message)
	}
	return events, nil
}

func (d *driver) keep(name string, ttl time.Duration, lost func()) error {
	events, err := d.hold(name, ttl)
	if err == nil {
		go func() {
			<-events
			lost()
		}()
	}
	return err
}

func (d *driver) cycle(name string, acquired func()) error {
	defer d.holds.Delete(name)
	if _, err := d.hold(name, longTTL); err != nil {
		return err
	}
	acquired()
	d.send(map[string]any{"op": "release", "id": name})
	return nil
}

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"log"
	"os"
	"os/exec"
	"sync"
	"time"
)

// A driver is a process with one client of any language. clients/SPECIFICATION.md describes its messages.
type driver struct {
	pid      int
	mu       sync.Mutex
	commands *json.Encoder
	holds    sync.Map // a chan event for each id
}

type command struct {
	Op       string `json:"op"`
	ID       string `json:"id"`
	Resource string `json:"resource,omitempty"`
	Slots    int    `json:"slots,omitempty"`
	TTL      int64  `json:"ttl_ms,omitempty"`
	Wait     *int64 `json:"wait_ms,omitempty"`
}

type event struct{ ID, Event, Message string }

// startDriver runs a program with its arguments. It ends with its input, so with this program.
func startDriver(words []string) *driver {
	process := exec.Command(words[0], words[1:]...)
	process.Stderr = os.Stderr
	d := &driver{commands: json.NewEncoder(must(process.StdinPipe()))}
	events := json.NewDecoder(must(process.StdoutPipe()))
	check(process.Start())
	d.pid = process.Process.Pid
	next := func() (e event) {
		if err := events.Decode(&e); err != nil {
			log.Fatalf("the driver %s has failed: %v", words[0], err)
		}
		return e
	}
	next() // It is ready.
	go func() {
		for {
			e := next()
			if hold, found := d.holds.Load(e.ID); found {
				hold.(chan event) <- e
			}
		}
	}()
	return d
}

func (d *driver) send(c command) {
	d.mu.Lock()
	defer d.mu.Unlock()
	check(d.commands.Encode(c))
}

// acquire returns the later events of the hold.
func (d *driver) acquire(r request, ttl time.Duration) (<-chan event, error) {
	events := make(chan event, 3) // held, lost and released
	d.holds.Store(r.id, events)
	var expired <-chan time.Time
	if !r.deadline.IsZero() {
		expired = time.After(time.Until(r.deadline))
	}
	d.send(command{r.op, r.id, r.resource, r.slots, ttl.Milliseconds(), new(r.wait.Milliseconds())})
	var e event
	select {
	case e = <-events:
	case <-expired:
		// This also ends a hold that has begun meanwhile.
		d.send(command{Op: "cancel", ID: r.id})
		return nil, errors.New("the deadline has passed")
	}
	if e.Event != "held" && e.Event != "held_all" {
		return nil, errors.New(cmp.Or(e.Message, e.Event))
	}
	return events, nil
}

func (d *driver) keep(name string, ttl time.Duration, lost func()) error {
	events, err := d.acquire(request{op: "hold", id: name, resource: name}, ttl)
	if err == nil {
		go func() {
			<-events
			lost()
		}()
	}
	return err
}

func (d *driver) hold(r request, answered func(error)) {
	defer d.holds.Delete(r.id)
	events, err := d.acquire(r, longTTL)
	if answered(err); err != nil {
		return
	}
	d.send(command{Op: "release", ID: r.id})
	if e := <-events; e.Event == "lost" {
		<-events
	}
}

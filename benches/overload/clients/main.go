// This program plays the clients of benches/overload/run. It reads the environment variables of fencepost, also for etcd.
//
// Its argument selects what the clients do: bystander, herd, burst or recovery. It prints one line of numbers.
package main

import (
	"flag"
	"fmt"
	"log"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var (
	system   = flag.String("system", "fencepost", "fencepost or etcd; for a recovery, etcd or the command of a conformance driver")
	count    = flag.Int("clients", 100, "clients of the herd, the burst or the recovery")
	duration = flag.Duration("duration", 20*time.Second, "how long the bystander or the herd runs")
	peak     = flag.Int("burst", 8000, "locks per second during the burst")
)

const (
	shortTTL = 5 * time.Second
	longTTL  = 30 * time.Second
	// callTimeout is the default of fencepost. etcd's library has none.
	callTimeout = 10 * time.Second
	// normalRate is the locks per second before and after the burst.
	normalRate = 100
)

// A client has its own connections. Its methods do not wait for a lock that is held.
type client interface {
	// keep takes a lock for the rest of the run, and calls lost if it ends earlier.
	keep(name string, ttl time.Duration, lost func()) error
	// cycle takes a lock, calls acquired, and releases it.
	cycle(name string, acquired func()) error
}

func connect() client {
	if *system == "etcd" {
		return connectEtcd()
	}
	return connectFencepost()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

var jobs atomic.Int64

// offer starts jobs at a fixed rate, whether or not the earlier ones have ended. Each has a new number.
func offer(perSecond int, span time.Duration, job func(int64)) *sync.WaitGroup {
	var running sync.WaitGroup
	began, gap := time.Now(), time.Second/time.Duration(perSecond)
	for at := time.Duration(0); at < span; at += gap {
		time.Sleep(time.Until(began.Add(at)))
		running.Go(func() { job(jobs.Add(1)) })
	}
	return &running
}

// bystander holds four short and four long leases, and takes ten more locks a second. It prints the leases of each kind that
// it has lost, the median and p99 of its acquires in milliseconds, and how many have failed. A failure counts with its time.
func bystander() {
	c := connect()
	var lost [2]atomic.Int64
	for n := range 8 {
		check(c.keep(fmt.Sprint("quiet/held/", n), [...]time.Duration{shortTTL, longTTL}[n%2], func() { lost[n%2].Add(1) }))
	}
	log.Print("ready")
	var mu sync.Mutex
	var times []int64
	var failed int
	offer(10, *duration, func(n int64) {
		began := time.Now()
		var took time.Duration
		err := c.cycle(fmt.Sprint("quiet/job/", n), func() { took = time.Since(began) })
		mu.Lock()
		defer mu.Unlock()
		if took == 0 {
			log.Print(err)
			took, failed = time.Since(began), failed+1
		}
		times = append(times, took.Milliseconds())
	}).Wait()
	slices.Sort(times)
	fmt.Println(lost[0].Load(), lost[1].Load(), times[len(times)/2], times[len(times)*99/100], failed)
}

// herd starts all clients together, and each keeps one lock. It prints how many have got theirs, and how many have lost it.
func herd() {
	var held, lost atomic.Int64
	for n := range *count {
		go func() {
			if connect().keep(fmt.Sprint("busy/held/", n), longTTL, func() { lost.Add(1) }) == nil {
				held.Add(1)
			}
		}()
	}
	time.Sleep(*duration)
	fmt.Println(held.Load(), lost.Load())
}

// burst offers the normal rate for 3 s, the peak for 5 s, and the normal rate again, while the clients keep 100 long leases.
// Of the locks started 20 to 30 s after the peak, it prints the percentages taken within 10 s and within 1 s. The lost leases follow.
func burst() {
	clients := make([]client, *count)
	for n := range clients {
		clients[n] = connect()
	}
	var served, prompt, lost atomic.Int64
	for n := range 100 {
		check(clients[n%*count].keep(fmt.Sprint("busy/held/", n), longTTL, func() { lost.Add(1) }))
	}
	cycle := func(n int64, acquired func()) {
		_ = clients[n%int64(*count)].cycle(fmt.Sprint("busy/job/", n), acquired) // Only successes count.
	}
	unmeasured := func(n int64) { cycle(n, func() {}) }
	offer(normalRate, 3*time.Second, unmeasured)
	offer(*peak, 5*time.Second, unmeasured)
	offer(normalRate, 20*time.Second, unmeasured)
	const measured = 10 * normalRate
	offer(normalRate, measured*time.Second/normalRate, func(n int64) {
		began := time.Now()
		cycle(n, func() {
			took := time.Since(began)
			if took <= callTimeout {
				served.Add(1)
			}
			if took <= time.Second {
				prompt.Add(1)
			}
		})
	})
	for end := time.Now().Add(callTimeout); served.Load() < measured && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Printf("%d/%d %d\n", 100*served.Load()/measured, 100*prompt.Load()/measured, lost.Load())
}

func main() {
	flag.Parse()
	run, found := map[string]func(){"bystander": bystander, "herd": herd, "burst": burst, "recovery": recovery}[flag.Arg(0)]
	if !found {
		log.Fatal("the argument must be bystander, herd, burst or recovery")
	}
	run()
}

package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	knownCapacity = flag.Int("capacity", 0, "holds per second that the cluster can serve; 0 looks in the file, or measures it")
	capacityFile  = flag.String("capacity-file", "capacities", "keeps the measured capacities, so that several runs use the same")
	capacityKey   = flag.String("capacity-key", "", "names this load in the file")
	workers       = flag.Int("workers", 250, "concurrent holds while the capacity is measured")
)

// The workers start one by one during capacityRamp, which is a part of the warm-up.
const capacityRamp, capacityWarmUp, capacitySpan = 2 * time.Second, 3 * time.Second, 5 * time.Second

// capacity returns the holds per second that the cluster can serve. If several runs measure it together, the first result counts.
func capacity(clients []holder, k kind) int {
	if *knownCapacity > 0 {
		return *knownCapacity
	}
	file := must(os.OpenFile(*capacityFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644))
	defer file.Close()
	stored := func() int { return findCapacity(string(must(os.ReadFile(*capacityFile))), *capacityKey) }
	if stored() == 0 {
		must(fmt.Fprintln(file, *capacityKey, bestOf(func() int { return measureCapacity(clients, k) })))
	}
	return stored()
}

// findCapacity returns the number in the first line with this key, or 0.
func findCapacity(text, key string) int {
	for line := range strings.Lines(text) {
		if number, found := strings.CutPrefix(line, key+" "); found {
			return must(strconv.Atoi(strings.TrimSpace(number)))
		}
	}
	return 0
}

// bestOf repeats a measurement until it improves by less than a tenth. A new JVM or a busy machine can halve the first one.
func bestOf(measure func() int) int {
	for best := measure(); ; {
		next := measure()
		if 10*next < 11*best {
			return max(best, next)
		}
		best = next
	}
}

// measureCapacity runs a closed loop: each worker starts a hold when its previous one has ended.
func measureCapacity(clients []holder, k kind) int {
	k.deadline = 0 // It would open the loop.
	var running sync.WaitGroup
	var served, turn atomic.Int64
	from := time.Now().Add(capacityWarmUp)
	until := from.Add(capacitySpan)
	for range *workers {
		time.Sleep(capacityRamp / time.Duration(*workers))
		running.Go(func() {
			for time.Now().Before(until) {
				clients[turn.Add(1)%int64(len(clients))].hold(k.request(time.Now()), func(err error) {
					if now := time.Now(); err == nil && now.After(from) && now.Before(until) {
						served.Add(1)
					}
				})
			}
		})
	}
	running.Wait()
	perSecond := int(float64(served.Load()) / capacitySpan.Seconds())
	if perSecond < loadDivisor {
		log.Fatalf("the cluster serves only %d holds per second: raise its quota", perSecond)
	}
	return perSecond
}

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
	"syscall"
	"time"
)

var (
	kindName         = flag.String("kind", "free", "the kind of the holds in a recovery")
	triggerName      = flag.String("trigger", "freeze-5", "what the cluster recovers from: freeze-5, freeze-15 or burst")
	burstFactor      = flag.Float64("burst-factor", 3.5, "the rate of that burst, as a multiple of the capacity")
	limit            = flag.Int("limit", 60, "seconds after which a recovery counts as failed, unless its goal is later")
	nodePIDs         = flag.String("pids", "", "the processes of the nodes, separated by spaces")
	metricsAddresses = flag.String("metrics", "", "the addresses of their metrics, separated by spaces")
	timelineFile     = flag.String("timeline", os.DevNull, "the file that gets a line for each second")
)

const (
	// The steady rate is the capacity divided by this.
	loadDivisor = 3
	// The trigger begins after steadySeconds healthy seconds in a row. Without them, the run ends after warmUpLimit seconds.
	steadySeconds, warmUpLimit = 3, 30
	// scrapeLead is how long before the end of each second the metrics are read. A node with a quota answers late.
	scrapeLead = 300 * time.Millisecond
)

var triggers = map[string]struct {
	seconds  int
	isFreeze bool
}{"freeze-5": {5, true}, "freeze-15": {15, true}, "burst": {5, false}}

// recovery keeps a steady load, disturbs it, and prints the cells of a row of benches/overload/recovery.
func recovery() {
	k, isKind := kinds[*kindName]
	trigger, isTrigger := triggers[*triggerName]
	if !isKind || !isTrigger {
		log.Fatalf("the kind %q or the trigger %q is unknown", *kindName, *triggerName)
	}
	var lost atomic.Int64
	clients := startClients(func() { lost.Add(1) })
	t := trial{capacity: capacity(clients, k), isFreeze: trigger.isFreeze}
	t.rate = t.capacity / loadDivisor

	nodes := startScraper(strings.Fields(*metricsAddresses))
	l := &load{clients: clients, kind: k, began: nodes.began.Add(time.Second + scrapeLead)}
	var samples []sample // at the start of each second
	var calls []int      // at the end of each second
	var h history
	timeline := must(os.Create(*timelineFile))
	time.Sleep(time.Until(l.began))
	for n := 0; t.until == 0 || !t.isOver(h, *limit); n++ {
		samples = append(samples, sample{nodes.total(), int(l.releasing.Load()), int(lost.Load()), driverTime(clients), idleTime()})
		if n > 0 {
			calls = append(calls, samples[n].nodes.holdCalls())
			h = l.history(calls[:n-1]) // The holds of the second that has just ended can still be prompt.
		}
		if last := len(h) - 1; last >= 0 {
			printSecond(timeline, last, t.phase(last), h[last], samples[last], samples[last+1])
		}
		if t.until == 0 && h.healthyTail() >= steadySeconds {
			t.from, t.until = n, n+trigger.seconds
		} else if t.until == 0 && n == warmUpLimit {
			fmt.Println(t.capacity, t.rate, "unsteady - no - - -", lost.Load())
			return
		}
		l.offer(n, t.disturb(n))
	}
	printVerdict(t, t.judge(h), lost.Load())
}

// startClients returns clients that keep one lease each.
func startClients(lost func()) []holder {
	clients := make([]holder, *count)
	var started sync.WaitGroup
	// A client opens connections and streams during its first holds. If all did so together, they would overload the nodes.
	const lanes, firstHolds = 8, 2
	for lane := range lanes {
		started.Go(func() {
			for n := lane; n < len(clients); n += lanes {
				if *system == "etcd" {
					clients[n] = connectEtcd()
				} else {
					clients[n] = startDriver(strings.Fields(*system))
				}
				check(clients[n].keep(fmt.Sprint("busy/held/", n), longTTL, lost))
				for range firstHolds {
					clients[n].hold(kinds["free"].request(time.Now()), check)
				}
			}
		})
	}
	started.Wait()
	return clients
}

func (t trial) phase(n int) string {
	switch {
	case t.until == 0 || n < t.from:
		return "before"
	case n >= t.until:
		return fmt.Sprint("+", n-t.until+1)
	case t.isFreeze:
		return "freeze"
	}
	return "burst"
}

// disturb freezes or resumes the nodes at the start of the second n, and returns the number of its holds.
func (t trial) disturb(n int) int {
	switch {
	case t.until == 0:
	case t.isFreeze && n == t.from:
		signalNodes(syscall.SIGSTOP)
	case t.isFreeze && n == t.until:
		signalNodes(syscall.SIGCONT)
	case !t.isFreeze && n < t.until:
		return int(*burstFactor * float64(t.capacity))
	}
	return t.rate
}

func signalNodes(signal syscall.Signal) {
	for pid := range strings.FieldsSeq(*nodePIDs) {
		check(syscall.Kill(must(strconv.Atoi(pid)), signal))
	}
}

func printVerdict(t trial, v verdict, lostLeases int64) {
	seconds, inTime, calls := fmt.Sprint(v.seconds), "no", "-"
	if !v.isRecovered {
		seconds = fmt.Sprint("over_", v.seconds-1)
	}
	if v.meetsGoal() {
		inTime = "yes"
	}
	if *metricsAddresses != "" {
		calls = fmt.Sprintf("%.2f", v.callsPerHold)
	}
	fmt.Println(t.capacity, t.rate, seconds, fmt.Sprintf("%.1f", v.ideal), inTime, calls, v.failed, v.open, lostLeases)
}

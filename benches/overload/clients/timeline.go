package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
)

// A sample has the counters at the end of a second.
type sample struct {
	nodes metrics
	// releasing holds have begun, but their release has not returned.
	releasing, lostLeases int
	// drivers is their CPU time, and idle the time in which the cores of the machine had no work, in hundredths of a second.
	drivers, idle int
}

func driverTime(clients []holder) (total int) {
	for _, c := range clients {
		if d, isDriver := c.(*driver); isDriver {
			_, afterName, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", d.pid)))), ") ")
			fields := strings.Fields(afterName)
			total += must(strconv.Atoi(fields[11])) + must(strconv.Atoi(fields[12])) // utime and stime
		}
	}
	return total
}

func idleTime() int {
	return must(strconv.Atoi(strings.Fields(string(must(os.ReadFile("/proc/stat"))))[4]))
}

// printSecond prints one line of the timeline, and the heading before the first. `benches/overload/recovery` explains the columns.
func printSecond(w io.Writer, n int, phase string, s second, before, after sample) {
	increase := func(prefix string) float64 { return after.nodes.sum(prefix) - before.nodes.sum(prefix) }
	calls := func(method string) int { return after.nodes.calls(method) - before.nodes.calls(method) }
	other := after.nodes.holdCalls() - before.nodes.holdCalls() - calls("Acquire") - calls("Release") - calls("Withdraw")
	var heading, line string
	for _, column := range []struct {
		name  string
		value any
	}{
		{"second", n}, {"phase", phase},
		{"started", s.started}, {"prompt", s.prompt}, {"late", s.started - s.prompt},
		{"granted", s.granted}, {"failed", s.failed}, {"open", s.open}, {"releasing", after.releasing}, {"lost", after.lostLeases},
		{"Acquire", calls("Acquire")}, {"Release", calls("Release")}, {"Withdraw", calls("Withdraw")}, {"other", other},
		{"Renew", calls("Renew")}, {"Status", calls("Status")},
		{"errors", increase("fencepost_failures_total")},
		{"forwarded", increase("fencepost_forwarded_calls_total")},
		{"proposals", increase("fencepost_proposals_total")},
		{"connections", after.nodes[`fencepost_connections{port="client"}`]},
		{"terms", increase("fencepost_elections_total")},
		{"node-ms", int(1000 * increase("fencepost_process_cpu_seconds_total"))},
		{"drivers-%", after.drivers - before.drivers},
		{"idle-%", after.idle - before.idle},
	} {
		width := max(len(column.name), 6) + 1
		heading += fmt.Sprintf("%*s", width, column.name)
		line += fmt.Sprintf("%*v", width, column.value)
	}
	if n == 0 {
		must(fmt.Fprintln(w, heading))
	}
	must(fmt.Fprintln(w, line))
}

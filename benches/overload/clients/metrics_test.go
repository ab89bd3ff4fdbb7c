package main

import "testing"

func TestTheCallsOfHoldsOmitRenewalsProbesAndForwarding(t *testing.T) {
	node := parseMetrics(`# TYPE fencepost_calls counter
fencepost_calls_total{method="Acquire"} 10
fencepost_calls_total{method="Release"} 9
fencepost_calls_total{method="List"} 2
fencepost_calls_total{method="Renew"} 100
fencepost_calls_total{method="Status"} 200
fencepost_calls_in_flight 300
fencepost_forwarded_in_total 400
# EOF
`)
	s := scraper{nodes: []metrics{node, nil, node}}
	if got := s.total().holdCalls(); got != 42 {
		t.Errorf("got %d", got)
	}
}

package main

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

// metrics has the value of each series, such as `fencepost_calls_total{method="Acquire"}`.
type metrics map[string]float64

func parseMetrics(text string) metrics {
	m := metrics{}
	for line := range strings.Lines(text) {
		series, number, _ := strings.Cut(strings.TrimSpace(line), " ")
		if value, err := strconv.ParseFloat(number, 64); err == nil {
			m[series] = value
		}
	}
	return m
}

// sum adds the series that begin with the prefix.
func (m metrics) sum(prefix string) (total float64) {
	for series, value := range m {
		if strings.HasPrefix(series, prefix) {
			total += value
		}
	}
	return total
}

// calls returns the answered calls of a method. Only the node that the client has called counts one, also if it forwards it.
func (m metrics) calls(method string) int {
	return int(m[`fencepost_calls_total{method="`+method+`"}`])
}

// holdCalls omits renewals and probes, whose number depends on the time and not on the holds.
func (m metrics) holdCalls() int {
	return int(m.sum("fencepost_calls_total{")) - m.calls("Renew") - m.calls("Status")
}

// A scraper reads the metrics of the nodes. A frozen or overloaded node keeps its previous values until it answers.
type scraper struct {
	began time.Time
	mu    sync.Mutex
	nodes []metrics
}

// startScraper reads each address now, and then once a second.
func startScraper(addresses []string) *scraper {
	s := &scraper{began: time.Now(), nodes: make([]metrics, len(addresses))}
	// Compression would take CPU time from the nodes.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: tlsFromEnv(), DisableCompression: true}}
	for n, address := range addresses {
		s.nodes[n] = must(scrape(client, address))
		go func() {
			for {
				time.Sleep(time.Second - time.Since(s.began)%time.Second)
				if m, err := scrape(client, address); err == nil {
					s.mu.Lock()
					s.nodes[n] = m
					s.mu.Unlock()
				}
			}
		}()
	}
	return s
}

func scrape(client *http.Client, address string) (metrics, error) {
	response, err := client.Get("https://" + address + "/metrics")
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the metrics of %s have the status %s", address, response.Status)
	}
	text, err := io.ReadAll(response.Body)
	return parseMetrics(string(text)), err
}

// total returns the sum of the nodes for each series.
func (s *scraper) total() metrics {
	s.mu.Lock()
	defer s.mu.Unlock()
	total := metrics{}
	for _, node := range s.nodes {
		for series, value := range node {
			total[series] += value
		}
	}
	return total
}

//go:build go1.26

package fencepost_test

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
)

func TestREADMEShowsTheTestedCodeForTickets(t *testing.T) {
	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.NewReplacer("\t", "", "\r", "").Replace(string(text))
	}
	_, section, _ := strings.Cut(read("README.md"), "## Move a lock to another process")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) == 0 {
		t.Fatal("the section has no code")
	}
	for _, block := range blocks {
		if !strings.Contains(read("example_retry_test.go"), block[1]) {
			t.Errorf("the example lacks:\n%s", block[1])
		}
	}
}

func TestTaskOfTheREADMESurvivesAnOutageADuplicateAndALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		ctx, client := t.Context(), cluster.Client()
		lock, _ := client.Lock(ctx, "r")
		ticket, _ := lock.Detach(ctx, 10*time.Minute)
		task, duplicate, runs := Task{"r", ticket}, Task{"r", ticket}, 0
		work := func(context.Context, *fencepost.Lease) error {
			runs++
			return nil
		}

		cluster.SetAvailable(false)
		if err := task.Run(ctx, client, work); !fencepost.IsTemporary(err) || task.Ticket != ticket {
			t.Errorf("the outage gave %v and the ticket %s", err, task.Ticket)
		}
		cluster.SetAvailable(true)
		err := task.Run(ctx, client, func(held context.Context, _ *fencepost.Lease) error {
			if err := duplicate.Run(ctx, client, work); !errors.Is(err, fencepost.ErrNotAcquired) {
				t.Errorf("the duplicate gave %v", err)
			}
			cluster.Revoke("r")
			return held.Err()
		})
		if !errors.Is(err, fencepost.ErrLost) || !fencepost.IsTemporary(err) {
			t.Errorf("the loss gave %v", err)
		}
		if err := task.Run(ctx, client, work); err != nil || runs != 1 {
			t.Errorf("the retry gave %v after %d runs", err, runs)
		}
	})
}

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

type read struct {
	Requested float64 `json:"requested"`
	Answered  float64 `json:"answered"`
	Token     int64   `json:"token"`
}

// A readAnswer has the token of a lock, and the reads that ran while it was held.
type readAnswer struct {
	Token int64  `json:"token"`
	Reads []read `json:"reads"`
}

// runReads holds one lock while r.Readers other clients read its state.
func runReads(connect connector, endpoints []string, r request) (answer readAnswer, err error) {
	ctx, resource := context.Background(), r.Resources[0]
	owner, err := connect(endpoints, r)
	if err != nil {
		return answer, err
	}
	err = owner.holdWithToken(ctx, resource, func(token int64) (err error) {
		answer.Token = token
		answer.Reads, err = readInParallel(ctx, connect, endpoints, resource, r)
		return err
	})
	return answer, errors.Join(err, owner.Close())
}

func readInParallel(ctx context.Context, connect connector, endpoints []string, resource string, r request) ([]read, error) {
	readers, reads := make([]holder, r.Readers), make([][]read, r.Readers)
	err := inParallel(r.Readers, func(i int) (err error) {
		if readers[i], err = connect(endpoints, r); err != nil {
			return err
		}
		// This read opens the connection to the leader before the clock starts.
		_, err = readers[i].readToken(ctx, fmt.Sprint(resource, "-first"))
		return err
	})
	if err != nil {
		return nil, err
	}
	start := time.Now()
	err = inParallel(r.Readers, func(i int) (err error) {
		reads[i], err = repeatRead(ctx, readers[i], resource, r, start)
		return errors.Join(err, readers[i].Close())
	})
	return slices.Concat(reads...), err
}

func repeatRead(ctx context.Context, reader holder, resource string, r request, start time.Time) ([]read, error) {
	now := func() float64 { return time.Since(start).Seconds() * 1000 }
	var reads []read
	for len(reads) == 0 || now() < r.DurationMs {
		sleepAbout(r.PauseMs)
		requested := now()
		token, err := reader.readToken(ctx, resource)
		if err != nil {
			return nil, err
		}
		reads = append(reads, read{Requested: requested, Answered: now(), Token: token})
	}
	return reads, nil
}

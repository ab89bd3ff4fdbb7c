package main

import (
	"context"
	"time"

	"fencepost.invalid/fencepost"
)

type fencepostClient struct{ *fencepost.Client }

func connectFencepost() client { return fencepostClient{must(fencepost.FromEnv())} }

func (c fencepostClient) keep(name string, ttl time.Duration, lost func()) error {
	lease, err := c.Lock(context.Background(), name, fencepost.WithTTL(ttl))
	if err == nil {
		context.AfterFunc(lease.Context(), lost)
	}
	return err
}

func (c fencepostClient) cycle(name string, acquired func()) error {
	return c.Hold(context.Background(), name, func(context.Context, *fencepost.Lease) error {
		acquired()
		return nil
	})
}

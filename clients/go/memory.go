package fencepost

import (
	"context"
	"time"

	"google.golang.org/grpc/connectivity"

	"fencepost.invalid/fencepost/internal/double"
)

func init() {
	double.NewClient = func(settings any, cluster double.Cluster) (any, error) {
		config, start := settings.(Config), time.Now()
		return newClient(Config{Endpoints: []string{"memory:1"}, Holder: config.Holder, Timeout: config.Timeout, Listener: config.Listener, SingleCalls: true}, environment{
			now:    func() time.Duration { return time.Since(start) },
			lookup: func(_ context.Context, host string) ([]string, error) { return []string{host}, nil },
			memory: cluster,
		})
	}
}

type memoryTransport struct{ double.Cluster }

func (memoryTransport) GetState() connectivity.State { return connectivity.Ready }
func (memoryTransport) Connect()                     {}
func (memoryTransport) Close() error                 { return nil }

func (memoryTransport) WaitForStateChange(context.Context, connectivity.State) bool { return false }

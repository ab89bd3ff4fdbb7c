package protocol

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/guard"
)

// sharedClient is made at the first hold, because most scenarios have no cluster.
var sharedClient = sync.OnceValues(fencepost.FromEnv)

// hold takes the arguments of the command, and runs the following commands as its work.
func (s *session) hold(h Handle, arguments []string) (left, err error) {
	client, err := sharedClient()
	if err != nil {
		return nil, err
	}
	work := func(fence guard.Fence) error {
		s.held = fence
		fmt.Printf("ok\t%d\n", fence.Sequencers()[0].Token)
		left = s.serve(h)
		s.held = nil
		return nil
	}
	ctx, side, name := context.Background(), arguments[0], arguments[1]
	ttl := fencepost.WithTTL(time.Duration(number(arguments[2])) * time.Millisecond)
	wait := fencepost.WithWait(time.Duration(number(arguments[3])) * time.Millisecond)
	if side == "shared" {
		err = client.HoldShared(ctx, name, func(_ context.Context, lease *fencepost.Lease) error { return work(lease) }, ttl, wait)
	} else {
		err = client.HoldExclusive(ctx, name, func(_ context.Context, lease *fencepost.ExclusiveLease) error { return work(lease) }, ttl, wait)
	}
	if left == errRelease && errors.Is(err, fencepost.ErrLost) {
		err = nil
	}
	return left, err
}

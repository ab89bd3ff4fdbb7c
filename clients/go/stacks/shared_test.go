package stacks_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
)

func TestSharedLockFencesBothSides(t *testing.T) {
	eachBlock(t, func(f fixture, _ string, fenced block) {
		cluster := fenceposttest.NewIsolatedCluster()
		defer cluster.Close()
		client, name := cluster.Client(), strings.Repeat("\U0001F512", 149)
		var shared *fencepost.Lease
		var exclusive *fencepost.ExclusiveLease
		upload := func(ctx context.Context, lease *fencepost.Lease) error {
			shared = lease
			return fenced.deposit(ctx, lease)
		}
		f.expect(client.HoldShared(f.ctx, name, upload), "ok")
		f.expect(client.HoldExclusive(f.ctx, name, func(ctx context.Context, lease *fencepost.ExclusiveLease) error {
			exclusive = lease
			return fenced.deposit(ctx, guard.Sequencers(append(lease.Sequencers(), token(5))))
		}), "ok")
		f.expectNumber("SELECT COUNT(*) FROM fencing_marks", 258)
		f.expect(fenced.deposit(f.ctx, shared), "stale")

		f.expect(client.HoldShared(f.ctx, name, upload), "ok")
		err := fenced.deposit(f.ctx, exclusive)
		f.expectRequired(err, shared.Token())
		if named, ok := errors.AsType[*guard.GroupError](err); !ok || named.Resource != shared.Resource() {
			f.Errorf("got %v, want a refusal of %s", err, shared.Resource())
		}
		f.expectState(30, shared.Token())
	})
}

package fencepost

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"

	"fencepost.invalid/fencepost/internal/name"
)

// ownedHolder finds the owner in a holder name, between the caller's name and the random end.
var ownedHolder = regexp.MustCompile(fmt.Sprintf(`^(?:[^/]*/)?(.+):[0-9a-f]{%d}$`, 2*holderRandomBytes))

// TicketOf returns the ticket of a resource's lock if it was acquired with this [WithOwner], and
// otherwise "". For a semaphore, pass the resource of the slot.
//
// Use it for recovery, and with [Client.RenewTicket] and [Client.ReleaseTicket]. It also finds the
// lock of a running worker, and to resume or release that ticket evicts the worker. Use a new owner
// for each job, or a repeated release can free the lock of a later one.
func (c *Client) TicketOf(ctx context.Context, resource, owner string) (string, error) {
	if err := cmp.Or(checkResource(resource), checkOwner(owner)); err != nil {
		return "", err
	}
	state, err := c.Inspect(ctx, resource)
	if match := ownedHolder.FindStringSubmatch(state.Holder); match == nil || match[1] != owner {
		return "", err
	}
	// Nodes accept a holder name that already begins with the caller's name.
	return ticket{Resource: resource, Holder: state.Holder, Token: uint64(state.Token), Issuer: c.cluster.issuerName()}.String(), nil
}

func checkOwner(owner string) error {
	if err := name.Check(owner, maxHolderPrefix); err != nil {
		return invalid("owner", "%v", err)
	}
	if strings.Contains(owner, "/") {
		return invalid("owner", "must not contain a slash")
	}
	return nil
}

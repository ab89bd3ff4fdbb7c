package fencepost

import (
	"context"
	"time"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// This file has the calls with which semaphores and shared locks follow the grants below their names.

const (
	// watchedListInterval limits the delay if a watch falls silent.
	watchedListInterval = time.Second
	// maxPrefixWatches leaves most of a node's 1,000 watches to callers that cannot poll instead.
	maxPrefixWatches = 100
)

// read makes a call that outlasts an outage until retryEnd, and at least for the timeout of the hold.
func (h *hold) read(ctx context.Context, method string, retryEnd time.Time, send sendFunc) (response, error) {
	deadline := deadlineIn(max(time.Until(retryEnd), h.callTimeout()))
	return h.client.call(ctx, callOptions{method: method, deadline: deadline, latest: h.latest, lane: h.nextLane(), waiting: h.waiting}, send)
}

// A listing has the grants that a read has found.
type listing struct {
	grants map[string]*pb.Grant // by resource
	cursor *pb.Cursor           // of the first page
}

func newListing(header *pb.ResponseHeader) *listing {
	return &listing{grants: map[string]*pb.Grant{}, cursor: &pb.Cursor{ClusterId: header.ClusterId, Index: header.AppliedIndex}}
}

// list reads all pages of the grants below a prefix. It changes the page token of the request.
func (h *hold) list(ctx context.Context, request *pb.ListRequest, retryEnd time.Time) (found *listing, _ error) {
	for {
		result, err := h.read(ctx, "List", retryEnd, sendList(request))
		if err != nil {
			return nil, err
		}
		page := result.(*pb.ListResponse)
		if found == nil {
			found = newListing(page.Header)
		}
		for _, grant := range page.Grants {
			found.grants[grant.Resource] = grant
		}
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return found, nil
		}
	}
}

// watchPrefix passes each message to receive, until ctx ends or the stream fails. It makes at most one
// attempt, and the router does not learn of a failure, because a healthy node may refuse or evict a watch.
func (c *Client) watchPrefix(ctx context.Context, prefix string, after *pb.Cursor, receive func(*pb.WatchResponse)) {
	defer c.watches.Add(-1)
	if c.watches.Add(1) > maxPrefixWatches {
		return
	}
	a := c.newAttempts(callOptions{waits: true, timeout: urgentTimeout})
	a.node = c.router.current.Load()
	_, _ = a.send(ctx, func(ctx context.Context, conn *connection) (response, error) {
		stream, err := conn.Watch(ctx, &pb.WatchRequest{What: &pb.WatchRequest_Prefix{Prefix: prefix}, After: after, PendingRevocations: true})
		for err == nil {
			var message *pb.WatchResponse
			if message, err = stream.Recv(); err == nil {
				receive(message)
			}
		}
		return nil, err
	})
}

package fencepost

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const (
	attemptTimeout = time.Second
	// urgentTimeout is for probes and first renewals: the cluster drops a silent waiter after 2 s.
	urgentTimeout   = 500 * time.Millisecond
	warningInterval = 30 * time.Second
)

type response interface{ GetHeader() *pb.ResponseHeader }

// A sendFunc makes one attempt of a call.
type sendFunc func(context.Context, *node) (response, error)

type callOptions struct {
	method   string
	deadline time.Time        // for all attempts together
	timeout  time.Duration    // for each of the first attempts; 0 means attemptTimeout
	waits    bool             // an attempt stays open, and the timeout applies to its probes
	retry    func(error) bool // nil means isRetryable
}

// call sends attempts until one succeeds. It fails with the error of ctx or with a [CallError].
func (c *Client) call(ctx context.Context, options callOptions, send sendFunc) (response, error) {
	if options.retry == nil {
		options.retry = isRetryable
	}
	initial := backoff{pause: minPause, timeout: cmp.Or(options.timeout, attemptTimeout)}
	retry, warnAt := initial, time.Now().Add(warningInterval)
	var n *node
	for ctx.Err() == nil {
		started, roundLength := time.Now(), 1
		err := c.cluster.verify(ctx, options.deadline, max(retry.timeout, attemptTimeout))
		if err == nil {
			n, roundLength = cmp.Or(n, c.router.preferred()), len(c.router.nodes)
			var result response
			if result, err = c.attempt(ctx, n, options, retry.timeout, send); err == nil {
				c.router.answered(n, result.GetHeader().Leader.GetAddress())
				return result, nil
			}
			err = n.annotate(err)
		}
		if ctx.Err() != nil {
			break
		}
		failure := &CallError{options.method, status.Convert(err)}
		if !options.retry(err) {
			return nil, failure
		}
		if n != nil {
			n = c.router.failed(n)
		}
		if options.waits && time.Since(started) > 4*(probeInterval+retry.timeout) {
			// Probes have succeeded since the last failure, so this is a new outage.
			retry, warnAt = initial, time.Now().Add(warningInterval)
		}
		if time.Now().After(warnAt) {
			slog.Warn("fencepost: the cluster is unavailable; retrying", "error", failure)
			warnAt = time.Now().Add(warningInterval)
		}
		sleep(ctx, min(retry.failed(err, roundLength), time.Until(options.deadline)))
		if time.Until(options.deadline) <= 0 {
			return nil, failure
		}
	}
	return nil, ctx.Err()
}

func (c *Client) attempt(ctx context.Context, n *node, options callOptions, timeout time.Duration, send sendFunc) (result response, err error) {
	limit := time.Until(options.deadline)
	if !options.waits {
		limit = min(limit, timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if options.waits {
		result, err = n.sendProbed(ctx, timeout, send)
	} else {
		result, err = send(ctx, n)
	}
	if err != nil {
		return nil, err
	}
	return result, c.cluster.observe(n, result.GetHeader())
}

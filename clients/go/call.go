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
	urgentTimeout = 500 * time.Millisecond
	// warnAfter is longer than a failover.
	warnAfter       = 3 * time.Second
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
	retry, failingSince := initial, time.Now()
	var n *node
	for ctx.Err() == nil {
		started, roundLength := time.Now(), 1
		err := c.cluster.verify(ctx, options.deadline, max(retry.timeout, attemptTimeout))
		if err == nil {
			n = cmp.Or(n, c.router.current.Load())
			var result response
			if result, err = c.attempt(ctx, n, options, retry.timeout, send); err == nil {
				c.router.answered(n, result.GetHeader().Leader.GetAddress())
				return result, nil
			}
			err = annotate(n.String()+": ", err, "")
		}
		if ctx.Err() != nil {
			break
		}
		if isRetryable(err) && errorInfo(err) == nil {
			err = annotate("", err, c.router.advice())
		}
		failure := &CallError{options.method, status.Convert(err)}
		if !options.retry(err) {
			return nil, failure
		}
		if n != nil {
			n, roundLength = c.router.failed(n)
		}
		c.router.search()
		if options.waits && time.Since(started) > 4*(probeInterval+retry.timeout) {
			// Probes have succeeded since the last failure, so this is a new outage.
			retry, failingSince = initial, time.Now()
		}
		if time.Since(failingSince) >= warnAfter {
			c.warn(failure)
		}
		sleep(ctx, min(retry.failed(err, roundLength), time.Until(options.deadline)))
		if time.Until(options.deadline) <= 0 {
			return nil, failure
		}
	}
	return nil, ctx.Err()
}

// warn logs one failure in each warningInterval, however many calls fail.
func (c *Client) warn(err error) {
	last := c.warnedAt.Load()
	if (last == nil || time.Since(*last) >= warningInterval) && c.warnedAt.CompareAndSwap(last, new(time.Now())) {
		slog.Warn("fencepost: a call keeps failing; retrying", "error", err)
	}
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
	return result, c.cluster.observe(result.GetHeader())
}

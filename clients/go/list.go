package fencepost

import (
	"context"
	"iter"
	"unicode/utf8"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/internal/name"
)

const (
	// cheapPage is the largest page that counts as one call in a node's limits.
	cheapPage = 100
	fullPage  = 1000 // the limit of the protocol
)

// LiveGrant is a value of [Client.List]: a lock that is held.
type LiveGrant struct {
	Resource string `json:"resource"`
	// Holder has the same form as in [CurrentHolder].
	Holder string `json:"holder"`
	Token  int64  `json:"token,string"`
}

// List yields the held locks whose resources start with prefix, in the byte order of the resources. An empty
// prefix matches all of them.
//
// It reads a page only when the loop needs it, and retries each for [Config.Timeout]. The pages are no snapshot:
// a lock that is acquired or released meanwhile may or may not appear. After a failure, the last value has the error.
func (c *Client) List(ctx context.Context, prefix string) iter.Seq2[LiveGrant, error] {
	return func(yield func(LiveGrant, error) bool) {
		if err := checkPrefix(prefix); err != nil {
			yield(LiveGrant{}, err)
			return
		}
		for request := (&pb.ListRequest{Prefix: prefix, PageSize: cheapPage}); ; {
			page, err := c.readPage(ctx, request)
			if err != nil {
				yield(LiveGrant{}, err)
				return
			}
			for _, grant := range page.Grants {
				if !yield(LiveGrant{grant.Resource, grant.Holder, int64(grant.Token.GetValue())}, nil) {
					return
				}
			}
			if page.NextPageToken == "" {
				return
			}
			request = &pb.ListRequest{Prefix: prefix, PageSize: fullPage, PageToken: page.NextPageToken}
		}
	}
}

// readPage is an operation by itself, so that the caller's loop may be slow or call Close.
func (c *Client) readPage(ctx context.Context, request *pb.ListRequest) (page *pb.ListResponse, err error) {
	err = c.operate(ctx, func(ctx context.Context) error {
		result, err := c.call(ctx, callOptions{method: "List", deadline: deadlineIn(c.timeout)}, sendList(request))
		page, _ = result.(*pb.ListResponse)
		for _, grant := range page.GetGrants() {
			c.cluster.observeToken(grant.Token.GetValue())
		}
		return err
	})
	return page, err
}

func sendList(request *pb.ListRequest) sendFunc {
	return func(ctx context.Context, conn *connection) (response, error) { return conn.List(ctx, request) }
}

func checkPrefix(prefix string) error {
	if length := utf8.RuneCountInString(prefix); length > name.MaxResource {
		return invalid("prefix", "must have at most %d characters, not %d", name.MaxResource, length)
	}
	if !utf8.ValidString(prefix) {
		return invalid("prefix", "must be UTF-8")
	}
	return nil
}

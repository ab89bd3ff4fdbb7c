package fencepost

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

// endlessPages answers each List with one grant, and the token of a further page.
var endlessPages = on("List", func(e *exchange) {
	grant := &pb.Grant{Resource: fmt.Sprint("p/", e.number), Holder: "h", Token: &pb.Token{Value: testToken}}
	e.response = &pb.ListResponse{Grants: []*pb.Grant{grant}, NextPageToken: grant.Resource}
})

func TestListReadsAPageWhenTheLoopNeedsIt(t *testing.T) {
	simulate(t, endlessPages, func(f *fake) {
		count := 0
		for grant, err := range f.List(f.Context(), "p/") {
			count++
			f.wantError(err, nil)
			equal(f, grant, LiveGrant{fmt.Sprint("p/", count), "h", testToken})
			time.Sleep(time.Minute) // Each page gets the whole timeout.
			if count == 3 {
				break
			}
		}
		var requests []string
		for _, e := range f.calls("List") {
			request := e.request.(*pb.ListRequest)
			requests = append(requests, fmt.Sprintf("%s %d %q", request.Prefix, request.PageSize, request.PageToken))
		}
		equal(f, strings.Join(requests, ", "), `p/ 100 "", p/ 1000 "p/1", p/ 1000 "p/2"`)
	})
}

func TestListEndsWithTheErrorOfALaterPage(t *testing.T) {
	simulate(t, func(e *exchange) {
		if endlessPages(e); e.method == "List" && e.number > 1 {
			e.fail(codes.Unavailable, nil)
		}
	}, func(f *fake) {
		var results []codes.Code
		for _, err := range f.List(f.Context(), "") {
			results = append(results, status.Code(err))
		}
		equal(f, fmt.Sprint(results), "[OK Unavailable]")
		equal(f, f.elapsed(), 10*time.Second)
	})
}

func TestLoopOverAListMayCloseTheClient(t *testing.T) {
	simulate(t, endlessPages, func(f *fake) {
		var last error
		for _, last = range f.List(f.Context(), "p/") {
			f.Close()
		}
		f.wantError(last, ErrClosed)
	})
}

func TestListRefusesAnInvalidPrefixWithoutACall(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		lastError := func(prefix string) (err error) {
			for _, err = range f.List(f.Context(), prefix) {
			}
			return err
		}
		wantInvalid(f, lastError(strings.Repeat("é", 161)), "prefix")
		wantInvalid(f, lastError("\xff"), "prefix")
		f.wantCalls("")
		f.wantError(lastError(strings.Repeat("é", 160)), nil)
	})
}

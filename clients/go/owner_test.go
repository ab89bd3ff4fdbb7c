package fencepost

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

func TestOwnerIsRefusedOrKeptWhole(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		longest := strings.Repeat("🔒", 44)
		for _, owner := range []string{"", "a/b", "a ", "a\nb", "\xff", longest + "x"} {
			wantInvalid(f, f.run(f.mustNotRun, WithOwner(owner)), "owner")
			_, err := f.TicketOf(f.Context(), "r", owner)
			wantInvalid(f, err, "owner")
		}
		wantInvalid(f, f.Resume(f.Context(), testTicket, f.mustNotRun, WithOwner("job")), "owner")
		f.wantCalls("")
		holder := f.lock(WithOwner(longest)).Holder()
		equal(f, strings.HasPrefix(holder, longest+":"), true)
		equal(f, f.lock(WithOwner(longest)).Holder() == holder, false)
	})
}

func TestTicketOfComparesTheWholeOwner(t *testing.T) {
	for holder, isFound := range map[string]bool{
		"job:7:0123456789": true, "billing/job:7:abcdef0123": true,
		"job:7": false, "job:7:1": false, "job:7:ABCDEF0123": false, "job:7:8:0123456789": false,
		"my-job:7:0123456789": false, "billing/x/job:7:0123456789": false, "": false,
	} {
		simulate(t, on("Inspect", func(e *exchange) {
			e.response = &pb.InspectResponse{Grant: &pb.Grant{Holder: holder, Token: &pb.Token{Value: 7}}}
		}), func(f *fake) {
			want := ""
			if isFound {
				want = ticket{"r", holder, 7, "test"}.String()
			}
			got, err := f.TicketOf(f.Context(), "r", "job:7")
			f.wantError(err, nil)
			equal(f, got, want)
		})
	}
	simulate(t, on("Inspect", func(e *exchange) { e.fail(codes.PermissionDenied, nil) }), func(f *fake) {
		_, err := f.TicketOf(f.Context(), "r", "job:7")
		equal(f, status.Code(err), codes.PermissionDenied)
	})
}

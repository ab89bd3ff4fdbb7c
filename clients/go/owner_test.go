package fencepost

import (
	"strings"
	"testing"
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

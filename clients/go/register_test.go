package fencepost

import (
	"testing"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
	"fencepost.invalid/fencepost/guard"
)

var testFence = guard.Sequencer{Issuer: "test", Resource: "r", Token: testToken}

func TestAdmitOnceRepeatsOnlyAttemptsWithoutAnEffect(t *testing.T) {
	simulate(t, on("Admit", func(e *exchange) {
		if e.number == 1 {
			e.fail(codes.Unavailable, noEffect)
		} else if e.number < 4 {
			e.fail(codes.Unavailable, nil)
		}
	}), func(f *fake) {
		equal(f, f.AdmitOnce(f.Context(), testFence).(*CallError).CanHaveHadEffect(), true)
		f.wantCalls("Admit1 Admit2")
		f.wantError(f.Admit(f.Context(), testFence), nil)
		f.wantCalls("Admit1 Admit2 Admit3 Admit1")
	})
}

func TestAdmitRefusesBadArgumentsAndAResponseWithoutAnOutcome(t *testing.T) {
	simulate(t, on("Admit", func(e *exchange) { e.response = &pb.AdmitResponse{} }), func(f *fake) {
		for _, fence := range []guard.Fence{nil, (*Handle)(nil), guard.Sequencers{testFence, testFence}} {
			f.wantText(f.Admit(f.Context(), fence), "invalid fence")
		}
		for field, fence := range map[string]guard.Sequencer{"token": {}, "issuer": {Token: 1}, "resource": {Token: 1, Issuer: "a"}} {
			f.wantText(f.Admit(f.Context(), fence), "invalid "+field)
		}
		f.wantText(f.Admit(f.Context(), testFence), "has no outcome")
	})
}

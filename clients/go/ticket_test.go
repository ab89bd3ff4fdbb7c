package fencepost

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const testTicket = `{"resource":"r","holder":"h","token":"7","issuer":"test"}`

func (e *exchange) lackMethod() { e.err = status.Error(codes.Unimplemented, "") }

func (f *fake) lock(options ...Option) *Handle {
	f.Helper()
	handle, err := f.Lock(f.Context(), "r", append([]Option{WithTTL(testTTL)}, options...)...)
	if err != nil {
		f.Fatal(err)
	}
	return handle
}

func (f *fake) wantRefusal(err error, want TicketReason) {
	f.Helper()
	if refusal, ok := errors.AsType[*TicketRefusedError](err); !ok || refusal.Reason != want || errors.Is(err, ErrNotAcquired) {
		f.Errorf("got %v, want the refusal %s", err, want)
	}
	f.wantError(err, ErrTicketRefused)
	f.wantText(err, "does not mean that the work is done")
}

func TestDamagedOrForeignTicketSendsNothing(t *testing.T) {
	tickets := []string{"", "secret", "null", "[]", testTicket + "x", testTicket[:20]}
	for _, change := range [][2]string{
		{`"7"`, `7`}, {`"7"`, `"0"`}, {`"7"`, `"+7"`}, {`"7"`, `"9223372036854775808"`}, {`"7"`, `null`},
		{`"holder"`, `"Holder"`}, {`"h"`, `" h"`}, {`"r"`, `""`}, {`"r"`, "\"\xff\""}, {`"test"`, `"other"`},
		{`{`, `{"more":"` + strings.Repeat("x", maxTicketBytes) + `",`},
	} {
		tickets = append(tickets, strings.Replace(testTicket, change[0], change[1], 1))
	}
	simulate(t, nil, func(f *fake) {
		for _, ticket := range tickets {
			wantInvalid(f, f.Resume(f.Context(), ticket, f.mustNotRun), "ticket")
			_, err := f.ReleaseTicket(f.Context(), ticket)
			wantInvalid(f, err, "ticket")
			wantInvalid(f, f.RenewTicket(f.Context(), ticket), "ticket")
		}
		wantInvalid(f, f.Resume(f.Context(), testTicket, f.mustNotRun, WithWait(time.Second)), "wait")
		wantInvalid(f, f.Resume(f.Context(), testTicket, nil), "work")
		f.wantCalls("")
	})
}

func TestDetachOutlastsALostResponseAndNothingReleasesItsGrant(t *testing.T) {
	wantEvents(t, func(e *exchange) {
		if e.is("Renew", 1) {
			e.hang()
		}
	}, func(f *fake) {
		f.wantError(f.run(func(ctx context.Context, lease *Lease) error {
			_, err := lease.Detach(ctx, time.Hour)
			time.Sleep(time.Minute)
			f.wantError(lease.Check(), ErrLost)
			return errors.Join(err, ctx.Err())
		}, WithAtMost(10*time.Second)), nil)
		f.Close()
		f.wantCalls("Acquire1 Renew1 Renew2")
		equal(f, f.last("Renew").request.(*pb.RenewRequest).Items[0].TtlMs, 3_600_000)
	}, "acquired r 0s", "released r 0s", "node_changed 192.0.2.1:2 0s")
}

func TestInterruptedDetachReleasesAndYieldsNoTicket(t *testing.T) {
	for _, c := range []struct {
		interrupt func(*fake, *Handle, context.CancelFunc)
		want      error
	}{
		{func(_ *fake, _ *Handle, cancel context.CancelFunc) { cancel() }, context.Canceled},
		{func(f *fake, _ *Handle, _ context.CancelFunc) { f.Close() }, ErrClosed},
		{func(f *fake, handle *Handle, _ context.CancelFunc) { handle.Unlock(f.Context()) }, ErrLost},
	} {
		simulate(t, on("Renew", func(e *exchange) { e.delay(200 * ms) }), func(f *fake) {
			handle := f.lock()
			ctx, cancel := context.WithCancel(f.Context())
			defer cancel()
			time.AfterFunc(100*ms, func() { c.interrupt(f, handle, cancel) })
			ticket, err := handle.Detach(ctx, time.Hour)
			f.wantError(err, c.want)
			equal(f, ticket, "")
			f.wantError(handle.Context().Err(), context.Canceled)
			time.Sleep(time.Minute)
			f.wantCalls("Acquire1 Renew1 Release1")
		})
	}
}

func TestFailedDetachReleasesForAsLongAsKeep(t *testing.T) {
	simulate(t, outage(500*ms, time.Minute), func(f *fake) {
		handle := f.lock(WithTimeout(time.Second))
		time.Sleep(500 * ms)
		_, err := handle.Detach(f.Context(), time.Hour)
		equal(f, f.hadEffect(err), true)
		f.wantError(handle.Unlock(f.Context()), nil)
		equal(f, f.elapsed(), 2500*ms)
		time.Sleep(2 * time.Minute)
		between(f, f.last("Release").at, time.Minute, 62*time.Second)
	})
}

func TestCallsThatOnlyReachAnotherServiceHaveNoEffect(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.method == "Resume" || e.method == "Acquire" {
			e.lackMethod()
		}
	}, func(f *fake) {
		for _, err := range []error{f.Resume(f.Context(), testTicket, f.mustNotRun), f.run(f.mustNotRun)} {
			equal(f, status.Code(err), codes.Unimplemented)
			equal(f, f.hadEffect(err), false)
			equal(f, IsTemporary(err), false)
		}
		equal(f, f.elapsed(), 20*time.Second)
		f.Close()
		equal(f, len(f.calls("Withdraw")), 0)
	})
}

func TestDuplicatesWithOneHolderNameAreNotNested(t *testing.T) {
	simulate(t, on("Acquire", (*exchange).refuse), func(f *fake) {
		first, _ := f.ResumeLock(f.Context(), testTicket)
		f.ResumeLock(f.Context(), strings.Replace(testTicket, `"r"`, `"s"`, 1))
		f.wantText(f.Hold(first.Context(), "s", f.mustNotRun), "another hold of this client has s")
	})
}

func TestRenewalOfATicketKeepsItsTTLAndNeverReleases(t *testing.T) {
	simulate(t, on("Renew", func(e *exchange) {
		equal(t, e.request.(*pb.RenewRequest).Items[0].TtlMs, 0)
		if e.number == 2 {
			e.response = renewalEnded(pb.EndedHow_ENDED_HOW_SUPERSEDED)
		} else if e.number > 2 {
			e.hang()
		}
	}), func(f *fake) {
		f.wantError(f.RenewTicket(f.Context(), testTicket), nil)
		f.wantRefusal(f.RenewTicket(f.Context(), testTicket), TicketUsed)
		equal(f, IsTemporary(f.RenewTicket(f.Context(), testTicket)), true)
		equal(f, f.elapsed(), 10*time.Second)
		f.Close()
		equal(f, f.resources("Release"), "")
	})
}

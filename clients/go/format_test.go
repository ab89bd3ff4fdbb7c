package fencepost

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
)

// outputs returns what the usual loggers and encoders make of a value.
func outputs(t testing.TB, value any) map[string]string {
	encoded, err := json.Marshal(value)
	equal(t, err, nil)
	var text, structured bytes.Buffer
	slog.New(slog.NewTextHandler(&text, nil)).Info("", "value", value)
	slog.New(slog.NewJSONHandler(&structured, nil)).Info("", "value", value)
	return map[string]string{
		"%v": fmt.Sprintf("%v", value), "%+v": fmt.Sprintf("%+v", value),
		"JSON": string(encoded), "slog text": text.String(), "slog JSON": structured.String(),
	}
}

func wantInOutputs(t testing.TB, value any, want string) {
	t.Helper()
	for name, output := range outputs(t, value) {
		if !strings.Contains(output, want) {
			t.Errorf("%s of %T is %s, without %s", name, value, output, want)
		}
	}
}

// The race detector checks that the output reads nothing that a renewal writes.
func TestLeasesAreLoggedWithExactTokensDuringRenewals(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		handle, err := f.Lock(f.Context(), "r", WithTTL(testTTL))
		f.wantError(err, nil)
		f.wantError(f.runGroup(f.Context(), func(_ context.Context, group *Group) error {
			for range 5 {
				time.Sleep(testTTL / 3)
				for _, value := range []any{handle, handle.Lease, group, CurrentHolder{"h", testToken}} {
					wantInOutputs(f, value, "9007199254740993")
				}
				equal(f, fmt.Sprintf("%#v", handle), `fencepost.Lease("r" with token 9007199254740993)`)
				equal(f, fmt.Sprintf("%+v %#[1]v", f.Client), "fencepost.Client(node:1,node:2,node:3) fencepost.Client(node:1,node:2,node:3)")
			}
			return nil
		}), nil)
		equal(f, outputs(f, handle)["JSON"], `{"holder":"`+handle.Holder()+`","issuer":"test","resource":"r","token":"9007199254740993"}`)
	})
}

func TestErrorsAreLoggedWithTheirMessage(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.is("Acquire", 1) {
			e.refuse()
		} else if e.method == "Inspect" {
			e.fail(codes.PermissionDenied, nil)
		}
	}, func(f *fake) {
		wantInOutputs(f, f.run(noWork), "is held by")
		wantInOutputs(f, f.run(nil), "must not be nil")
		_, refusal := f.Inspect(f.Context(), "r")
		wantInOutputs(f, refusal, "PermissionDenied")
		wantInOutputs(f, f.run(func(context.Context, *Lease) error { return refusal }), "PermissionDenied")
		wantInOutputs(f, f.run(func(context.Context, *Lease) error { f.Close(); return io.EOF }), "9007199254740993")
		wantInOutputs(f, f.run(noWork), "client closed")
	})
}

func TestAccessTokenIsNotPrinted(t *testing.T) {
	current, _, err := (&Config{CAFile: selfSigned(t), AccessTokenFile: writeFile(t, "secret")}).credentials(&logger{})
	equal(t, err, nil)
	equal(t, strings.Contains(fmt.Sprintf("%#v %#v", current, any(*current.token.Load())), "secret"), false)
}

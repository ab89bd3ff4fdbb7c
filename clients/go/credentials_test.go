package fencepost

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// twoReads is the longest time until a change takes effect.
const twoReads = 2*reloadInterval + ms

func (f *fake) firstConnection() *connection {
	conn, _ := f.router.nodes()[0].use(f.Context(), never)
	conn.done()
	return conn
}

func TestChangedTokenReachesRenewalsAndABusyStream(t *testing.T) {
	s := withTLS(t)
	s.simulate(t, nil, func(f *fake) {
		f.wantError(f.run(func(context.Context, *Lease) error {
			f.replace(s.config.AccessTokenFile, "read-once")
			f.holdEachSecond(6)
			f.replace(s.config.AccessTokenFile, "new")
			f.holdEachSecond(8)
			equal(f, f.last("Renew").accessToken(), "old")
			f.holdEachSecond(6)
			return nil
		}), nil)
		equal(f, f.last("Renew").accessToken(), "new")
		equal(f, f.last("Acquire").accessToken(), "new")
		equal(f, f.last("Acquire").stream, 2)
		equal(f, f.dials.Load(), 3)
	})
}

func TestOldConnectionClosesAfterItsWaiter(t *testing.T) {
	s, certificate := withTLS(t), textOf(t, selfSigned(t))
	s.simulate(t, onStreamed("r", func(e *exchange) { e.delay(2 * twoReads) }), func(f *fake) {
		f.openStream()
		old := f.firstConnection()
		f.replace(s.config.CertFile, certificate)
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		f.wantCalls("Acquire1 Renew1 Release1")
		equal(f, f.last("Renew").presents(certificate), true)
		synctest.Wait()
		equal(f, old.GetState(), connectivity.Shutdown)
	})
}

func TestCertificateChangesWhileTheConnectionIsSuspected(t *testing.T) {
	s, certificate := withTLS(t), textOf(t, selfSigned(t))
	s.config.Endpoints = oneNode.config.Endpoints
	s.latency = func() time.Duration { return 100 * ms }
	s.simulate(t, nil, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		old, _ := f.router.nodes()[0].use(f.Context(), never)
		defer old.done()
		f.replace(s.config.CertFile, certificate)
		time.Sleep(twoReads - 100*ms - f.elapsed())
		f.forget()
		f.router.suspect(f.elapsed(), true)
		time.Sleep(time.Second)
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.last("Inspect").presents(certificate), true)
	})
}

func TestChangedCAIsTrustedEvenAfterChdir(t *testing.T) {
	s, file := withTLS(t), selfSigned(t)
	right := textOf(t, s.config.CAFile)
	t.Chdir(filepath.Dir(file))
	s.config.CAFile = filepath.Base(file)
	s.simulate(t, nil, func(f *fake) {
		f.Chdir("..")
		equal(f, f.inspectCode(), codes.Unauthenticated)
		f.replace(file, right)
		time.Sleep(twoReads)
		equal(f, f.inspectCode(), codes.OK)
	})
}

func TestUnusableTLSFilesWarnOnceAndDoNotBlockTheToken(t *testing.T) {
	s, count := withTLS(t), recordLog(t)
	old, other := textOf(t, s.config.CertFile), textOf(t, selfSigned(t))
	const key = "-----BEGIN PRIVATE"
	mismatch := other[:strings.Index(other, key)] + old[strings.Index(old, key):]
	s.simulate(t, nil, func(f *fake) {
		for i, text := range []string{"", mismatch, other[:100], other + old[:100], other + "-----BE"} {
			f.replace(s.config.CertFile, text)
			f.replace(s.config.AccessTokenFile, fmt.Sprint(i))
			time.Sleep(3 * twoReads)
			equal(f, count("the TLS files have changed and cannot be used", "CertFile"), i+1)
			equal(f, f.inspectCode(), codes.OK)
			equal(f, f.last("Inspect").presents(old), true)
			equal(f, f.last("Inspect").accessToken(), fmt.Sprint(i))
		}
	})
}

func TestUnusableTokenWarnsOnceUntilClose(t *testing.T) {
	s, count := withTLS(t), recordLog(t)
	s.config.AccessTokenFile = writeFile(t, "fencepost_0") // At the start, a short token is accepted.
	s.simulate(t, nil, func(f *fake) {
		for _, text := range []string{"", "fence", "fencepost_" + strings.Repeat("5e", 31) + "5\n", "5e5e 5e5e"} {
			f.replace(s.config.AccessTokenFile, text)
			time.Sleep(3 * twoReads)
		}
		f.wantError(os.Remove(s.config.AccessTokenFile), nil)
		time.Sleep(3 * twoReads)
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.last("Inspect").accessToken(), "fencepost_0")
		f.Close()
		f.replace(s.config.AccessTokenFile, "")
		time.Sleep(twoReads)
		equal(f, count("the access token file has changed and cannot be used"), 5)
		equal(f, count("5e5e"), 0)
	})
}

func TestKeyFromAPipeIsKeptWhenTheCAChanges(t *testing.T) {
	s, count := withTLS(t), recordLog(t)
	reader, writer, err := os.Pipe()
	equal(t, err, nil)
	defer reader.Close()
	writer.WriteString(textOf(t, s.config.KeyFile))
	writer.Close()
	s.config.KeyFile = fmt.Sprint("/dev/fd/", reader.Fd())
	s.simulate(t, nil, func(f *fake) {
		f.replace(s.config.CAFile, textOf(t, s.config.CAFile)+textOf(t, s.config.CertFile))
		time.Sleep(twoReads)
		equal(f, f.credentials.generation.Load(), 1)
		equal(f, f.inspectCode(), codes.OK)
		equal(f, count(), 0)
	})
}

func TestOnlyARefusalOfReplacedCredentialsIsRetried(t *testing.T) {
	for code, singleCalls := range map[codes.Code]bool{codes.Unauthenticated: false, codes.PermissionDenied: true} {
		s := withTLS(t)
		s.config.SingleCalls = singleCalls
		s.simulate(t, on("Acquire", func(e *exchange) {
			if e.acquire().Resource == "r" {
				e.delay(2 * twoReads)
				e.fail(code, noEffect)
			}
		}), func(f *fake) {
			f.openStream()
			f.replace(s.config.AccessTokenFile, "new")
			equal(f, status.Code(f.run(f.mustNotRun, WithWait(time.Minute))), code)
			f.wantCalls("Acquire1 Acquire1")
			equal(f, f.last("Acquire").accessToken(), "new")
			equal(f, f.last("Acquire").acquire().Attempt, 2)
		})
	}
}

func TestDroppedClientIsCollectedAndStopsReading(t *testing.T) {
	client, err := New(withTLS(t).config)
	equal(t, err, nil)
	current := client.credentials.clientCredentials
	for end := time.Now().Add(time.Minute); !current.abandoned.Load(); runtime.GC() {
		if time.Now().After(end) {
			t.Fatal("the client was not collected")
		}
	}
}

func TestEarlyRemovalOfTheOldTokenCostsNoLease(t *testing.T) {
	s := withTLS(t)
	s.simulate(t, func(e *exchange) {
		if e.at > 500*ms && e.accessToken() == "old" {
			e.fail(codes.Unauthenticated, noEffect)
		}
	}, func(f *fake) {
		f.replace(s.config.AccessTokenFile, "new")
		f.wantError(f.run(workFor(2*testTTL)), nil)
	})
}

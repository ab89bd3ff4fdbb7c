package fencepost

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

func wantInvalid(t testing.TB, err error, field string) {
	t.Helper()
	if bad, ok := errors.AsType[*InvalidError](err); !ok || bad.Field != field || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v, want an invalid %s and no secret", err, field)
	}
}

func TestBadArgumentsNameTheFieldAndSendNothing(t *testing.T) {
	simulate(t, nil, func(f *fake) {
		for _, resource := range []string{"", " r", "r\u00a0", "a\nb", "\xff", strings.Repeat("é", 161)} {
			wantInvalid(f, f.Hold(f.Context(), resource, noWork), "resource")
		}
		wantInvalid(f, f.run(nil), "work")
		wantInvalid(f, f.run(noWork, nil), "options")
		wantInvalid(f, f.run(noWork, WithTTL(99*ms)), "ttl")
		wantInvalid(f, f.run(noWork, WithTTL(25*time.Hour)), "ttl")
		wantInvalid(f, f.run(noWork, WithWait(-1)), "wait")
		wantInvalid(f, f.run(noWork, WithWait(25*time.Hour)), "wait")
		wantInvalid(f, f.Lead(f.Context(), "r", noWork, WithWait(time.Second)), "wait")
		f.wantCalls("")
		f.wantError(f.Hold(f.Context(), strings.Repeat("é", 160), noWork), nil)
	})
}

func TestBadSettingsNameTheField(t *testing.T) {
	ca := selfSigned(t)
	for field, configs := range map[string][]Config{
		"Endpoints": {{Endpoints: []string{"node"}}, {Endpoints: []string{"node:65536"}}, {Endpoints: []string{"https://node:1"}}},
		"Timeout":   {{Timeout: -1}},
		"ClusterID": {{ClusterID: "ab"}},
		"Holder":    {{Holder: "a\tb"}},
		"CAFile":    {{AccessTokenFile: ca}, {CertFile: ca}, {CAFile: writeFile(t, "secret")}, {CAFile: t.TempDir()}},
		"KeyFile":   {{CAFile: ca, CertFile: ca}},
		"AccessTokenFile": {
			{CAFile: ca, AccessTokenFile: "secret"},
			{CAFile: ca, AccessTokenFile: writeFile(t, "secret\nsecret")},
			{CAFile: ca, AccessTokenFile: writeFile(t, strings.Repeat("x", maxTokenBytes+1))},
		},
	} {
		for _, config := range configs {
			_, err := New(config)
			wantInvalid(t, err, field)
		}
	}
}

func TestEnvironmentIsReadAsPeopleTypeIt(t *testing.T) {
	t.Setenv("FENCEPOST_ENDPOINTS", " a:1, http://b:2/ ,[::1]:3,a:1,\n")
	t.Setenv("FENCEPOST_TIMEOUT", "1min 29s 1000 millis")
	config, err := ConfigFromEnv()
	equal(t, err, nil)
	equal(t, config.normalize(), nil)
	equal(t, strings.Join(config.Endpoints, " "), "a:1 b:2 [::1]:3")
	equal(t, config.Timeout, 90*time.Second)

	t.Setenv("FENCEPOST_TIMEOUT", "30")
	_, err = FromEnv()
	wantInvalid(t, err, "FENCEPOST_TIMEOUT")
}

func TestSingleCallsAreSetByAVariable(t *testing.T) {
	for text, want := range map[string]bool{" True ": true, "1": true, "FALSE": false, "0": false} {
		t.Setenv("FENCEPOST_SINGLE_CALLS", text)
		config, err := ConfigFromEnv()
		equal(t, err, nil)
		equal(t, config.SingleCalls, want)
	}
	t.Setenv("FENCEPOST_SINGLE_CALLS", "yes")
	_, err := FromEnv()
	wantInvalid(t, err, "FENCEPOST_SINGLE_CALLS")
}

func TestEmptyVariablesAndEndpointsAreIgnored(t *testing.T) {
	for name := range strings.FieldsSeq("ENDPOINTS TIMEOUT CLUSTER_ID HOLDER CA CERT KEY ACCESS_TOKEN_FILE SINGLE_CALLS FOLLOW_MEMBERS") {
		t.Setenv("FENCEPOST_"+name, "")
	}
	config, err := ConfigFromEnv()
	equal(t, err, nil)
	equal(t, reflect.DeepEqual(config, Config{}), true)

	config.Endpoints = strings.Split("a:1, ,", ",")
	equal(t, config.normalize(), nil)
	equal(t, strings.Join(config.Endpoints, " "), "a:1")
	wantInvalid(t, (&Config{Endpoints: []string{" "}}).normalize(), "Endpoints")
}

func TestHTTPSNeedsACA(t *testing.T) {
	config := Config{Endpoints: []string{"https://a:1/"}}
	_, err := New(config)
	equal(t, strings.Contains(fmt.Sprint(err), "needs TLS: set FENCEPOST_CA"), true)
	config.CAFile = "ca.pem"
	equal(t, config.normalize(), nil)
	equal(t, config.Endpoints[0], "a:1")
}

func TestEachPartOfABundleMayHaveAByteOrderMark(t *testing.T) {
	text, err := os.ReadFile(selfSigned(t))
	equal(t, err, nil)
	file := writeFile(t, strings.ReplaceAll(string(text), "-----BEGIN", "\uFEFF-----BEGIN"))
	_, _, err = (&Config{CAFile: file, CertFile: file, KeyFile: file}).credentials(&logger{})
	equal(t, err, nil)
}

func TestBlocksOfABundleNeedNotStartALine(t *testing.T) {
	text, err := os.ReadFile(selfSigned(t))
	equal(t, err, nil)
	for _, between := range []string{"", "\t", "\n\t"} {
		file := writeFile(t, between+strings.ReplaceAll(string(text), "\n-----BEGIN", between+"-----BEGIN"))
		_, _, err = (&Config{CAFile: file, CertFile: file, KeyFile: file}).credentials(&logger{})
		equal(t, err, nil)
	}
}

func TestEachCAOfAJoinedFileIsTrusted(t *testing.T) {
	certificate := func() string {
		block, _ := pem.Decode([]byte(textOf(t, selfSigned(t))))
		return string(pem.EncodeToMemory(block))
	}
	first, second, want := certificate(), certificate(), x509.NewCertPool()
	want.AppendCertsFromPEM([]byte(first + second))
	for _, end := range []string{"", "\n", "\r", "\r\n"} {
		for _, start := range []string{"", "\t", "# Zürich\n", "# Z\xfcrich\n", "# -----BEGIN CERTIFICATE-----\n", "\uFEFF", "\uFEFF\t", "\uFEFF# Zürich\n"} {
			joined := start + strings.TrimSpace(first) + end + start + strings.TrimSpace(second) + end
			loaded, _, err := (&Config{CAFile: writeFile(t, joined)}).credentials(&logger{})
			if err != nil || !loaded.tls.Load().RootCAs.Equal(want) {
				t.Errorf("a CA is missing if parts start with %q and end with %q: %v", start, end, err)
			}
		}
	}
}

func TestEachPEMFileMayHaveCommentsInLatin1(t *testing.T) {
	path := writeFile(t, "subject=Z\xfcrich\n"+textOf(t, selfSigned(t))+"# caf\xe9")
	_, _, err := (&Config{CAFile: path, CertFile: path, KeyFile: path}).credentials(&logger{})
	equal(t, err, nil)
}

func TestIndentedCAIsTrustedAndDisabledOneIsNot(t *testing.T) {
	certificate := func() string {
		block, _ := pem.Decode([]byte(textOf(t, selfSigned(t))))
		return strings.TrimSpace(string(pem.EncodeToMemory(block)))
	}
	first, second := certificate()+"\n", certificate()
	prefixed := func(prefix, text string) string { return prefix + strings.ReplaceAll(text, "\n", "\n"+prefix) }
	for part, trusted := range map[string]string{
		prefixed("  ", second):          second,
		"# ------" + second:             second,
		prefixed("#", second):           "",
		prefixed("# ", "\uFEFF"+second): "",
		prefixed("# ", second+second):   "",
	} {
		want := x509.NewCertPool()
		want.AppendCertsFromPEM([]byte(first + trusted))
		loaded, _, err := (&Config{CAFile: writeFile(t, first+part)}).credentials(&logger{})
		if err != nil || !loaded.tls.Load().RootCAs.Equal(want) {
			t.Errorf("%q: other CAs are trusted: %v", part, err)
		}
	}
}

func TestRootWithANegativeSerialNumberCausesAWarning(t *testing.T) {
	good := textOf(t, selfSigned(t))
	block, _ := pem.Decode([]byte(good))
	const version = "\xa0\x03\x02\x01\x02" // The serial number follows it.
	block.Bytes = bytes.Replace(block.Bytes, []byte(version+"\x02\x01\x01"), []byte(version+"\x02\x01\xff"), 1)
	negative := string(pem.EncodeToMemory(block))
	_, err := New(Config{CAFile: writeFile(t, negative)})
	wantInvalid(t, err, "CAFile")

	setup{}.simulate(t, nil, func(f *fake) {
		lines := make(logLines, 1000)
		log.SetOutput(lines)
		defer log.SetOutput(os.Stderr)
		_, _, err := (&Config{CAFile: writeFile(f.T, good+negative)}).credentials(&logger{})
		equal(f, err, nil)
		equal(f, strings.Contains(<-lines, `position=2 error="x509: negative serial number"`), true)
	})
}

func TestUnreadableCAOfAJoinedFileIsRefused(t *testing.T) {
	block, _ := pem.Decode([]byte(textOf(t, selfSigned(t))))
	ca := string(pem.EncodeToMemory(block))
	utf16 := strings.Join(strings.Split(ca, ""), "\x00") + "\x00"
	const encoding = "must be text in UTF-8, not UTF-16 or DER"
	const unread = "has a certificate that cannot be read"
	for part, cause := range map[string]string{
		utf16:              encoding,
		"\xff\xfe" + utf16: encoding,
		"\x30\x82\x01\x00": encoding,
		ca[:99]:            "unfinished PEM block",
		ca[:99] + "\n":     "unfinished PEM block",
		ca[99:]:            unread,
		"# staging" + ca:   unread,
		"subject=a" + ca:   unread,
		strings.ReplaceAll(ca, "CERTIFICATE", "PKCS7"):               unread,
		strings.ReplaceAll(ca, "CERTIFICATE", "TRUSTED CERTIFICATE"): unread,
		ca[:99] + "*" + ca[100:]:                                     unread,
		ca[:99] + "\xfc" + ca[99:]:                                   unread,
		ca[:99] + ca[107:]:                                           "damaged certificate",
	} {
		for _, joined := range []string{part + ca, ca + part + ca, ca + part} {
			_, err := New(Config{CAFile: writeFile(t, joined)})
			wantInvalid(t, err, "CAFile")
			if !strings.Contains(fmt.Sprint(err), cause) {
				t.Errorf("%q: got %v, want %q", joined, err, cause)
			}
		}
	}
}

func TestErrorsHideAMisplacedToken(t *testing.T) {
	for name := range strings.FieldsSeq("ENDPOINTS TIMEOUT SINGLE_CALLS FOLLOW_MEMBERS") {
		t.Run(name, func(t *testing.T) {
			t.Setenv("FENCEPOST_"+name, "fencepost_"+strings.Repeat("5e", 32))
			_, err := FromEnv()
			equal(t, strings.Contains(err.Error(), "5e5e"), false)
		})
	}
}

func TestEncryptedKeyIsNamed(t *testing.T) {
	ca := selfSigned(t)
	for _, start := range []string{"-----BEGIN ENCRYPTED PRIVATE KEY-----\n", "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n"} {
		_, err := New(Config{CAFile: ca, CertFile: ca, KeyFile: writeFile(t, start)})
		wantInvalid(t, err, "KeyFile")
		equal(t, strings.Contains(fmt.Sprint(err), "encrypted"), true)
	}
}

func TestTLSIdentifiesBothSides(t *testing.T) {
	file := selfSigned(t)
	pair, err := tls.LoadX509KeyPair(file, file)
	equal(t, err, nil)
	server := &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
	secure := setup{
		config: Config{CAFile: file, CertFile: file, KeyFile: file, AccessTokenFile: writeFile(t, "\uFEFFsecret\r\n")},
		server: []grpc.ServerOption{grpc.Creds(credentials.NewTLS(server))},
	}
	secure.simulate(t, nil, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		equal(f, metadata.ValueFromIncomingContext(f.calls("Inspect")[0].ctx, "authorization")[0], "Bearer secret")
	})
	// Until DNS catches up, another node may have the address.
	misnamed := secure
	misnamed.config.Endpoints = []string{"other:1"}
	misnamed.simulate(t, nil, func(f *fake) {
		_, err := f.Inspect(f.Context(), "r")
		f.wantText(err, "certificate is valid for node, not other")
		equal(f, f.elapsed(), 10*time.Second)
	})
	secure.config.CAFile = selfSigned(t)
	secure.simulate(t, nil, func(f *fake) {
		equal(f, f.inspectCode(), codes.Unauthenticated)
		equal(f, f.elapsed(), 0)
	})
}

func TestSettingsWithAListenerCanBeEncoded(t *testing.T) {
	_, err := json.Marshal(Config{Listener: func(Event) {}})
	equal(t, err, nil)
}

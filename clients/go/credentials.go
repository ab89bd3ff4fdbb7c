package fencepost

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"regexp"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// The same limits as in the commands.
const (
	maxPEMBytes   = 4 << 20
	maxTokenBytes = 64 << 10
)

var encryptedKey = regexp.MustCompile(`BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4,ENCRYPTED`)

// Package pem skips a block that does not start a line. Vault omits the last newline, and AWS adds a tab.
var misplacedBlock = regexp.MustCompile(`(?m)(^[ \t]|-----)[ \t]*(-----BEGIN )`)

func (c *Config) credentials() ([]grpc.DialOption, error) {
	hasCertificate := c.CertFile != "" || c.KeyFile != ""
	if c.CAFile == "" {
		if hasCertificate || c.AccessTokenFile != "" {
			return nil, invalid("CAFile", "must be set, because certificates and access tokens need TLS")
		}
		return []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}, nil
	}
	ca, err := readFile("CAFile", c.CAFile, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	settings := &tls.Config{RootCAs: x509.NewCertPool()}
	if !settings.RootCAs.AppendCertsFromPEM(ca) {
		return nil, invalid("CAFile", "contains no certificate in PEM format")
	}
	if hasCertificate {
		pair := &keyPair{certFile: c.CertFile, keyFile: c.KeyFile}
		if err := pair.load(); err != nil {
			return nil, err
		}
		settings.GetClientCertificate = pair.get
	}
	options := []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(settings))}
	if c.AccessTokenFile != "" {
		token, err := readAccessToken(c.AccessTokenFile)
		if err != nil {
			return nil, err
		}
		options = append(options, grpc.WithPerRPCCredentials(token))
	}
	return options, nil
}

// keyPair is a client certificate whose files may be replaced while the program runs.
type keyPair struct {
	certFile, keyFile string
	latest            atomic.Pointer[tls.Certificate]
}

func (p *keyPair) load() error {
	cert, err := readFile("CertFile", p.certFile, maxPEMBytes)
	if err != nil {
		return err
	}
	key, err := readFile("KeyFile", p.keyFile, maxPEMBytes)
	if err != nil {
		return err
	}
	if encryptedKey.Match(key) {
		return invalid("KeyFile", "the key is encrypted; decrypt it with \"openssl pkey\"")
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return invalid("CertFile", "%v", err)
	}
	p.latest.Store(&pair)
	return nil
}

func (p *keyPair) get(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if isRegular(p.certFile) && isRegular(p.keyFile) { // A pipe can be read only once.
		_ = p.load() // While only one file has been replaced, the previous pair stays in use.
	}
	return p.latest.Load(), nil
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// An accessToken is a function, so that tools that print values by reflection cannot reach it.
type accessToken func() string

func readAccessToken(path string) (accessToken, error) {
	data, err := readFile("AccessTokenFile", path, maxTokenBytes)
	if err != nil {
		return nil, err
	}
	token := strings.TrimSpace(string(data))
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return nil, invalid("AccessTokenFile", "must contain one token and nothing else")
	}
	return func() string { return token }, nil
}

func (t accessToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + t()}, nil
}

func (accessToken) RequireTransportSecurity() bool { return true }

// readFile omits the path from its errors, because people put the secret itself there by mistake.
func readFile(field, path string, limit int) ([]byte, error) {
	if path == "" {
		return nil, invalid(field, "must be set")
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, invalid(field, "cannot open the file: %v", errors.Unwrap(err))
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, int64(limit)+1))
	if err != nil {
		return nil, invalid(field, "cannot read the file: %v", errors.Unwrap(err))
	}
	if len(data) > limit {
		return nil, invalid(field, "must be at most %d KiB", limit>>10)
	}
	// A bundle of concatenated files can have a byte order mark before each part.
	data = bytes.ReplaceAll(data, []byte("\uFEFF"), nil)
	return misplacedBlock.ReplaceAll(data, []byte("$1\n$2")), nil
}

// isTLSFailure reports whether the settings for TLS do not fit a node. A certificate for another
// name does not count, because DNS may be out of date. gRPC keeps only the text of a connection error.
func isTLSFailure(err error) bool {
	text := err.Error()
	return (strings.Contains(text, " tls: ") || strings.Contains(text, "requires TLS")) && !strings.Contains(text, "certificate is valid for")
}

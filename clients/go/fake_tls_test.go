package fencepost

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

func writeFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	equal(t, os.WriteFile(path, []byte(text), 0o600), nil)
	return path
}

// selfSigned returns a file with a certificate and its key, which also serves as the CA.
func selfSigned(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(nil)
	equal(t, err, nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"node"}, NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	equal(t, err, nil)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	equal(t, err, nil)
	return writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))+
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
}

func textOf(t *testing.T, path string) string {
	data, err := os.ReadFile(path)
	equal(t, err, nil)
	return string(data)
}

// withTLS returns a setup whose client has a certificate and the token "old".
func withTLS(t *testing.T) setup {
	ca, own := selfSigned(t), selfSigned(t)
	pair, err := tls.LoadX509KeyPair(ca, ca)
	equal(t, err, nil)
	server := &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
	return setup{
		config: Config{CAFile: ca, CertFile: own, KeyFile: own, AccessTokenFile: writeFile(t, "old")},
		server: []grpc.ServerOption{grpc.Creds(credentials.NewTLS(server))},
	}
}

func (f *fake) replace(path, text string) { equal(f, os.Rename(writeFile(f.T, text), path), nil) }

func (e *exchange) accessToken() string {
	return strings.TrimPrefix(metadata.ValueFromIncomingContext(e.ctx, "authorization")[0], "Bearer ")
}

// presents reports whether the client has used the certificate in this text.
func (e *exchange) presents(text string) bool {
	client, _ := peer.FromContext(e.ctx)
	block, _ := pem.Decode([]byte(text))
	return slices.Equal(client.AuthInfo.(credentials.TLSInfo).State.PeerCertificates[0].Raw, block.Bytes)
}

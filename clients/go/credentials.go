package fencepost

import (
	"context"
	"crypto/tls"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// The same limits as in the commands.
const (
	maxPEMBytes   = 4 << 20
	maxTokenBytes = 64 << 10
)

// reloadInterval lets a change take effect within 10 s, because it needs two reads.
const reloadInterval = 5 * time.Second

// rereadTimeout limits how long a file system that hangs can delay a refused call.
const rereadTimeout = 250 * time.Millisecond

var encryptedKey = regexp.MustCompile(`BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4,ENCRYPTED`)

var shortToken = regexp.MustCompile(`^fencepost_[[:xdigit:]]{0,63}$`)

// clientCredentials has what the files last contained in a usable form. Secrets are in functions, so
// that tools that print values by reflection cannot reach them.
type clientCredentials struct {
	tls       atomic.Pointer[tls.Config]    // nil without TLS
	token     atomic.Pointer[func() string] // nil without a token
	tokenFile func() *fileSet               // nil without a token
	// generation counts the changes. An attempt that has read it uses no older credentials.
	generation atomic.Uint64
	abandoned  atomic.Bool // the client was collected without Close
}

// credentials reads the files, and returns them for [clientCredentials.watch].
func (c *Config) credentials(log *logger) (*clientCredentials, []*fileSet, error) {
	current := &clientCredentials{}
	hasCertificate := c.CertFile != "" || c.KeyFile != ""
	if c.CAFile == "" {
		if hasCertificate || c.AccessTokenFile != "" {
			return nil, nil, invalid("CAFile", "must be set, because certificates and access tokens need TLS")
		}
		return current, nil, nil
	}
	files := []credentialFile{{field: "CAFile", path: c.CAFile, limit: maxPEMBytes}}
	if hasCertificate {
		files = append(files, credentialFile{field: "CertFile", path: c.CertFile, limit: maxPEMBytes},
			credentialFile{field: "KeyFile", path: c.KeyFile, limit: maxPEMBytes})
	}
	sets := []*fileSet{{
		files:   files,
		load:    func(texts []string) error { return current.loadTLS(texts, log) },
		applyTo: (*node).reconnect,
		warning: "the TLS files have changed and cannot be used; the old ones stay in use",
	}}
	if c.AccessTokenFile != "" {
		sets = append(sets, &fileSet{
			files:     []credentialFile{{field: "AccessTokenFile", path: c.AccessTokenFile, limit: maxTokenBytes}},
			isPartial: isPartialToken,
			load:      current.loadToken,
			applyTo:   (*node).retireStream,
			warning:   "the access token file has changed and cannot be used; the old token stays in use",
		})
		current.tokenFile = func() *fileSet { return sets[1] }
	}
	for _, set := range sets {
		if err := set.open(); err != nil {
			return nil, nil, err
		}
	}
	return current, sets, nil
}

// loadTLS takes the CA, and optionally the certificate and its key.
func (c *clientCredentials) loadTLS(texts []string, log *logger) error {
	cas, err := certificates("CAFile", separateBlocks(texts[0]))
	if err != nil {
		return err
	}
	roots, err := certPool(cas, log)
	if err != nil {
		return err
	}
	settings := &tls.Config{RootCAs: roots}
	if len(texts) > 1 {
		cert, key := separateBlocks(texts[1]), separateBlocks(texts[2])
		if encryptedKey.MatchString(key) {
			return invalid("KeyFile", "the key is encrypted; decrypt it with \"openssl pkey\"")
		}
		if _, err := certificates("CertFile", cert); err != nil {
			return err
		}
		if err := checkComplete("KeyFile", key); err != nil {
			return err
		}
		pair, err := tls.X509KeyPair([]byte(cert), []byte(key))
		if err != nil {
			return invalid("CertFile", "%v", err)
		}
		settings.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	c.tls.Store(settings)
	return nil
}

func (c *clientCredentials) loadToken(texts []string) error {
	token := strings.TrimSpace(texts[0])
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return invalid("AccessTokenFile", "must contain one token and nothing else")
	}
	c.token.Store(new(func() string { return token }))
	return nil
}

func isPartialToken(text string) bool {
	token := strings.TrimSpace(text)
	return strings.HasPrefix("fencepost_", token) || shortToken.MatchString(token)
}

// dialOptions gives a connection the current TLS settings for its lifetime, and each call the current token.
func (c *clientCredentials) dialOptions() []grpc.DialOption {
	settings := c.tls.Load()
	if settings == nil {
		return []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
	options := []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(settings))}
	if c.token.Load() != nil {
		options = append(options, grpc.WithPerRPCCredentials(c))
	}
	return options
}

func (c *clientCredentials) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + (*c.token.Load())()}, nil
}

func (*clientCredentials) RequireTransportSecurity() bool { return true }

// watch polls the files until the client is closed or collected. It must not refer to the client.
func (c *clientCredentials) watch(set *fileSet, r *router, log *logger) {
	time.AfterFunc(reloadInterval, func() {
		if r.open.Err() != nil || c.abandoned.Load() {
			return
		}
		set.reading <- struct{}{}
		c.reload(set, r, log)
		<-set.reading
		c.watch(set, r, log)
	})
}

func (c *clientCredentials) reload(set *fileSet, r *router, log *logger) {
	if loaded, err := set.poll(); err != nil {
		log.warn(set.warning, "error", err)
	} else if loaded {
		for _, n := range r.allNodes() {
			set.applyTo(n)
		}
		c.generation.Add(1)
	}
}

// rereadToken makes both reads of a change now, because a node has refused the token.
func (c *clientCredentials) rereadToken(ctx context.Context, r *router, log *logger) {
	if c.tokenFile == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rereadTimeout)
	go func() {
		defer cancel()
		set := c.tokenFile()
		select {
		case set.reading <- struct{}{}:
			c.reload(set, r, log)
			c.reload(set, r, log)
			<-set.reading
		case <-ctx.Done():
		}
	}()
	<-ctx.Done()
}

// isOutdatedRefusal reports whether err refuses credentials that have been replaced since.
func (c *clientCredentials) isOutdatedRefusal(err error, generation uint64) bool {
	code := status.Code(err)
	return (code == codes.Unauthenticated || code == codes.PermissionDenied) && c.generation.Load() != generation
}

// ownedCredentials is collected with its client. A finalizer of the client would never run, because
// the client is part of a cycle.
type ownedCredentials struct{ *clientCredentials }

func (c *clientCredentials) own() *ownedCredentials {
	owned := &ownedCredentials{c}
	runtime.SetFinalizer(owned, func(owned *ownedCredentials) { owned.abandoned.Store(true) })
	return owned
}

// isTLSFailure reports whether the settings for TLS do not fit a node. A certificate for another
// name does not count, because DNS may be out of date. gRPC keeps only the text of a connection error.
func isTLSFailure(err error) bool {
	text := err.Error()
	return (strings.Contains(text, " tls: ") || strings.Contains(text, "requires TLS")) && !strings.Contains(text, "certificate is valid for")
}

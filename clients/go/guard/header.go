package guard

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"fencepost.invalid/fencepost/internal/name"
)

const (
	tokenHeader    = "X-Fencing-Token"
	resourceHeader = "X-Resource-Id"
	issuerHeader   = "X-Fencing-Issuer"
	requiredHeader = "X-Required-Token"
)

// A Sequencer is a fencing token with the names that it is valid for.
type Sequencer struct {
	// Issuer names the lock service. It may be empty.
	Issuer   string
	Resource string
	Token    int64
}

// Header returns the fencing headers for a request to a guarded service, in a new map.
func (s Sequencer) Header() http.Header {
	header := http.Header{tokenHeader: {strconv.FormatInt(s.Token, 10)}, resourceHeader: {encodeName(s.Resource)}}
	if s.Issuer != "" {
		header.Set(issuerHeader, encodeName(s.Issuer))
	}
	return header
}

// encodeName percent-encodes what a header cannot contain, and what proxies may split it at.
func encodeName(text string) string {
	var encoded []byte
	for _, b := range []byte(text) {
		if b <= ' ' || b > '~' || strings.IndexByte(`%,;"\`, b) >= 0 {
			encoded = fmt.Appendf(encoded, "%%%02X", b)
		} else {
			encoded = append(encoded, b)
		}
	}
	return string(encoded)
}

func parseSequencer(header http.Header, needsIssuer bool) (s Sequencer, err error) {
	text, err := singleValue(header, tokenHeader)
	if err != nil {
		return s, err
	}
	token, err := strconv.ParseUint(text, 10, 63)
	if err != nil || token == 0 {
		return s, &InvalidError{tokenHeader, tokenRule}
	}
	s.Token = int64(token)
	s.Resource, err = parseName(header, resourceHeader, name.MaxResource)
	if err == nil && (needsIssuer || len(headerValues(header, issuerHeader)) > 0) {
		s.Issuer, err = parseName(header, issuerHeader, name.MaxIssuer)
	}
	return s, err
}

func parseName(header http.Header, key string, limit int) (string, error) {
	text, err := singleValue(header, key)
	if err != nil {
		return "", err
	}
	decoded, err := url.PathUnescape(text)
	if err != nil || strings.ContainsFunc(text, func(r rune) bool { return r > '~' }) {
		return "", &InvalidError{key, "must be percent-encoded"}
	}
	if err := name.Check(decoded, limit); err != nil {
		return "", &InvalidError{key, err.Error()}
	}
	return decoded, nil
}

// headerValues also finds keys that are not canonical, as in a map that an adapter or a test has filled.
func headerValues(header http.Header, key string) (values []string) {
	for candidate, more := range header {
		if strings.EqualFold(candidate, key) {
			values = append(values, more...)
		}
	}
	return values
}

func singleValue(header http.Header, key string) (string, error) {
	switch values := headerValues(header, key); len(values) {
	case 0:
		return "", &InvalidError{key, "the header is missing"}
	case 1:
		return strings.Trim(values[0], " \t"), nil
	default:
		return "", &InvalidError{key, "the header is repeated"}
	}
}

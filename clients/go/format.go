package fencepost

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
)

// Without these methods, loggers would read fields that renewals change, and encoders would write
// empty objects. Tokens are strings, because many readers of JSON round numbers above 2^53.

// String returns the resource and the token.
func (l *Lease) String() string { return fmt.Sprintf("%q with token %d", l.resource, l.token) }

// GoString is for the verb %#v.
func (l *Lease) GoString() string { return "fencepost.Lease(" + l.String() + ")" }

// LogValue returns the fields of [Lease.MarshalJSON].
func (l *Lease) LogValue() slog.Value {
	return slog.GroupValue(slog.String("resource", l.resource), slog.String("token", strconv.FormatUint(l.token, 10)),
		slog.String("holder", l.holder), slog.String("issuer", l.issuer))
}

// MarshalJSON returns an object with the strings "resource", "token", "holder" and "issuer".
func (l *Lease) MarshalJSON() ([]byte, error) {
	fields := map[string]string{}
	for _, field := range l.LogValue().Group() {
		fields[field.Key] = field.Value.String()
	}
	return json.Marshal(fields)
}

// String returns the resources and their tokens.
func (g *Group) String() string { return fmt.Sprint(g.leases) }

// MarshalJSON returns an array of the leases.
func (g *Group) MarshalJSON() ([]byte, error) { return json.Marshal(g.leases) }

// String returns the resource of the grant and its token.
func (e *ExclusiveLease) String() string { return e.lease.String() }

// MarshalJSON returns an object with the strings "name", "token", "holder" and "issuer".
func (e *ExclusiveLease) MarshalJSON() ([]byte, error) {
	l := e.lease
	return json.Marshal(map[string]string{"name": e.name, "token": strconv.FormatUint(l.token, 10), "holder": l.holder, "issuer": l.issuer})
}

// String returns the endpoints.
func (c *Client) String() string { return "fencepost.Client(" + c.router.addresses() + ")" }

// GoString is for the verb %#v.
func (c *Client) GoString() string { return c.String() }

package fencepost

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"fencepost.invalid/fencepost/internal/name"
)

// Config has the settings of a [Client]. The zero value connects to "fencepost dev".
//
// The client reads the files every 5 s, and uses changed contents once two reads agree.
type Config struct {
	// Endpoints are the nodes of one cluster, as host:port. List all, or a name that has the addresses
	// of all. If one is the address that its node advertises, the client also uses the other members, and
	// those that join later. Behind a proxy or a translated port, it calls only the endpoints.
	Endpoints []string
	// FixedEndpoints makes the client call only the endpoints, whatever the members are.
	FixedEndpoints bool
	// Timeout limits a call with all its retries, not counting a wait for a busy lock. The default is 10 s.
	// [WithTimeout] replaces it for one hold. In a burst, calls first queue in the client. That time does not
	// count either, as long as the cluster completes the calls ahead.
	Timeout time.Duration
	// ClusterID is the only cluster to accept. By default, the client accepts the first that answers,
	// and one that replaces it after a loss of all disks. With it, the first call does not wait up to
	// 200 ms for an endpoint that is far or off.
	ClusterID string
	// Holder is the start of holder names. Each hold takes its first 44 characters, and adds ":" and a
	// random end. It can carry an address for [Client.Holders]. The default is user@host:pid.
	Holder string
	// CAFile turns on TLS. Nodes must have a certificate from a CA in this PEM file.
	CAFile string
	// CertFile and KeyFile identify the client by a certificate.
	CertFile, KeyFile string
	// AccessTokenFile identifies the client by the access token in this file.
	AccessTokenFile string
	// SingleCalls turns off the stream that acquires and releases share. They then take more CPU time.
	SingleCalls bool
	// Listener receives the client's events in order, one at a time, in the background. It may block,
	// panic or call the client. While 65,536 events wait for it, the client drops new ones.
	Listener func(Event) `json:"-" toml:"-" xml:"-" yaml:"-"`
}

// ConfigFromEnv reads FENCEPOST_ENDPOINTS, FENCEPOST_TIMEOUT, FENCEPOST_CLUSTER_ID, FENCEPOST_HOLDER,
// FENCEPOST_CA, FENCEPOST_CERT, FENCEPOST_KEY and FENCEPOST_ACCESS_TOKEN_FILE, as the commands do.
// It also reads FENCEPOST_SINGLE_CALLS and FENCEPOST_FOLLOW_MEMBERS: true or 1, false or 0. The second
// is the opposite of [Config.FixedEndpoints].
func ConfigFromEnv() (Config, error) {
	get := func(suffix string) string { return strings.TrimSpace(os.Getenv("FENCEPOST_" + suffix)) }
	config := Config{
		ClusterID:       get("CLUSTER_ID"),
		Holder:          get("HOLDER"),
		CAFile:          get("CA"),
		CertFile:        get("CERT"),
		KeyFile:         get("KEY"),
		AccessTokenFile: get("ACCESS_TOKEN_FILE"),
	}
	if text := get("ENDPOINTS"); text != "" {
		config.Endpoints = strings.Split(strings.TrimSuffix(text, ","), ",")
	}
	if text := get("TIMEOUT"); text != "" {
		timeout, err := parseDuration(text)
		if err != nil || timeout <= 0 {
			return Config{}, invalid("FENCEPOST_TIMEOUT", "must be a positive duration such as 500ms, 30s or 1m, not %q", shown(text))
		}
		config.Timeout = timeout
	}
	singleCalls, err := parseSwitch("FENCEPOST_SINGLE_CALLS", cmp.Or(get("SINGLE_CALLS"), "false"))
	if err != nil {
		return Config{}, err
	}
	followsMembers, err := parseSwitch("FENCEPOST_FOLLOW_MEMBERS", cmp.Or(get("FOLLOW_MEMBERS"), "true"))
	if err != nil {
		return Config{}, err
	}
	config.SingleCalls, config.FixedEndpoints = singleCalls, !followsMembers
	return config, nil
}

func parseSwitch(variable, text string) (bool, error) {
	switch strings.ToLower(text) {
	case "true", "1":
		return true, nil
	case "false", "0":
		return false, nil
	}
	return false, invalid(variable, "must be true, 1, false or 0, not %q", shown(text))
}

var (
	durationPart = regexp.MustCompile(`([\d.]+)([a-z]+)`)
	// longUnits has the units of the commands that package time lacks.
	longUnits = map[time.Duration][]string{
		time.Millisecond: {"msec", "millis"},
		time.Second:      {"sec", "secs", "second", "seconds"},
		time.Minute:      {"min", "mins", "minute", "minutes"},
		time.Hour:        {"hr", "hrs", "hour", "hours"},
		24 * time.Hour:   {"d", "day", "days"},
	}
)

func parseDuration(text string) (time.Duration, error) {
	inSeconds := func(part string) string {
		match := durationPart.FindStringSubmatch(part)
		count, err := strconv.ParseFloat(match[1], 64)
		for unit, names := range longUnits {
			if err == nil && slices.Contains(names, match[2]) {
				return fmt.Sprintf("%fs", count*unit.Seconds())
			}
		}
		return part
	}
	return time.ParseDuration(durationPart.ReplaceAllStringFunc(strings.ReplaceAll(text, " ", ""), inSeconds))
}

// normalize validates the settings other than files, and fills in the defaults.
func (c *Config) normalize() (err error) {
	if c.Timeout < 0 {
		return invalid("Timeout", "must not be negative")
	}
	c.Timeout = min(cmp.Or(c.Timeout, 10*time.Second), never/2) // Adding a wait must not overflow.

	c.ClusterID = strings.ToLower(c.ClusterID)
	if id, err := hex.DecodeString(c.ClusterID); c.ClusterID != "" && (err != nil || len(id) != 16) {
		return invalid("ClusterID", "must be 32 hexadecimal digits, as \"fencepost status\" prints them")
	}

	c.Holder = cmp.Or(c.Holder, processName())
	if err := name.Check(c.Holder, name.MaxHolder); err != nil {
		return invalid("Holder", "%v", err)
	}
	c.Endpoints, err = parseEndpoints(c.Endpoints, c.CAFile != "")
	return err
}

func processName() string {
	host, _ := os.Hostname() // The name is only informative.
	user := cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), fmt.Sprint("uid-", os.Getuid()))
	text := fmt.Sprintf("%.16s@%.16s:%d", user, host, os.Getpid())
	if name.Check(text, name.MaxHolder) != nil {
		return strconv.Itoa(os.Getpid())
	}
	return text
}

var endpointPattern = regexp.MustCompile(`^(?:https?://)?((?:[\w.-]+|\[[[:xdigit:]:.]+\]):(\d+))/?$`)

func parseEndpoints(texts []string, hasCA bool) ([]string, error) {
	if len(texts) == 0 {
		return []string{"127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102"}, nil
	}
	var addresses []string
	for _, text := range texts {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		match := endpointPattern.FindStringSubmatch(text)
		if match == nil {
			return nil, invalid("Endpoints", "%.300q must be host:port", shown(text))
		}
		if strings.HasPrefix(text, "https://") && !hasCA {
			return nil, invalid("Endpoints", "%.300q needs TLS: set FENCEPOST_CA or Config.CAFile", shown(text))
		}
		if port, err := strconv.ParseUint(match[2], 10, 16); err != nil || port == 0 {
			return nil, invalid("Endpoints", "the port of %.300q must be 1 to 65535", shown(text))
		}
		if !slices.Contains(addresses, match[1]) {
			addresses = append(addresses, match[1])
		}
	}
	if len(addresses) == 0 {
		return nil, invalid("Endpoints", "must contain at least one host:port")
	}
	return addresses, nil
}

var possibleSecret = regexp.MustCompile(`[\w+/]{32}`)

// shown returns a setting for an error, unless it may be a misplaced token or key.
func shown(text string) string {
	if possibleSecret.MatchString(text) {
		return "<hidden>"
	}
	return text
}

package proxy

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/rpc"
)

const (
	defaultTimeout = time.Second // of a poll
	maxTimeout     = time.Minute
)

// settings are fixed when a consumer is created.
type settings struct {
	format        format
	fromStart     bool // where the group has no offset; else at the end
	autoCommit    bool
	readCommitted bool
	timeout       time.Duration // of a poll
	minBytes      int
	dialect       dialect
}

type createBody struct {
	ID               string          `json:"id"`
	Name             string          `json:"name"`
	Format           string          `json:"format"`
	Reset            string          `json:"auto.offset.reset"`
	AutoCommit       *flag           `json:"auto.commit.enable"`
	MinBytes         *integer[int64] `json:"fetch.min.bytes"`
	MinBytesAlias    *integer[int64] `json:"responseMinBytes"`
	Timeout          *integer[int64] `json:"consumer.request.timeout.ms"`
	TimeoutAlias     *integer[int64] `json:"requestWaitMs"`
	EnableAutoCommit *flag           `json:"enable.auto.commit"` // Strimzi's
	IsolationLevel   string          `json:"isolation.level"`    // Strimzi's
}

// flag is a boolean that clients write as a string, too.
type flag string

// UnmarshalJSON implements json.Unmarshaler.
func (f *flag) UnmarshalJSON(b []byte) error {
	*f = flag(strings.Trim(string(b), `"`))
	return nil
}

func (b *createBody) settings() (s settings, err error) {
	s.format = cmp.Or(format(strings.ToLower(b.Format)), binaryFormat)
	s.dialect = b.dialect(s.format)
	s.fromStart = b.Reset == "earliest"
	if !s.fromStart && b.Reset != "" && b.Reset != "latest" {
		return s, fmt.Errorf("auto.offset.reset %.40q is neither earliest nor latest", b.Reset)
	}
	s.readCommitted = b.IsolationLevel == "read_committed"
	if !s.readCommitted && b.IsolationLevel != "" && b.IsolationLevel != "read_uncommitted" {
		return s, fmt.Errorf("isolation.level %.40q is neither read_committed nor read_uncommitted", b.IsolationLevel)
	}
	s.timeout = pollTimeout(cmp.Or(b.Timeout, b.TimeoutAlias, &integer[int64]{}).value, defaultTimeout)
	switch n := cmp.Or(b.MinBytes, b.MinBytesAlias, &integer[int64]{}).value; {
	case n < -1:
		return s, fmt.Errorf("fetch.min.bytes %d is less than -1", n)
	case n == -1: // wait for the timeout
		s.minBytes = math.MaxInt
	default:
		s.minBytes = int(min(max(n, 1), maxResponseBytes))
	}
	s.autoCommit, err = b.autoCommit()
	return s, err
}

func (b *createBody) autoCommit() (bool, error) {
	enabled, seen := true, false
	for _, given := range []*flag{b.AutoCommit, b.EnableAutoCommit} {
		if given == nil || *given == "" {
			continue
		}
		value, err := strconv.ParseBool(string(*given))
		if err != nil {
			return false, fmt.Errorf("auto.commit.enable %.40q is neither true nor false", *given)
		}
		if seen && value != enabled {
			return false, errors.New("auto.commit.enable and enable.auto.commit differ")
		}
		enabled = value
		seen = true
	}
	return enabled, nil
}

// pollTimeout converts milliseconds, of which only a positive number replaces the fallback.
func pollTimeout(millis int64, fallback time.Duration) time.Duration {
	if millis <= 0 {
		return fallback
	}
	return time.Duration(min(millis, maxTimeout.Milliseconds())) * time.Millisecond
}

func (s *Server) createConsumer(r *http.Request) (any, error) {
	user, err := rpc.UserOf(r.Context())
	if err != nil {
		return nil, err
	}
	var body createBody
	if err := readBody(r, &body, true); err != nil {
		return nil, err
	}
	group := r.PathValue("group")
	name := cmp.Or(body.ID, body.Name, "rest-consumer-"+strings.ToLower(rand.Text()))
	if err := cmp.Or(checkLength("group", group, maxNameBytes), checkLength("name", name, maxNameBytes)); err != nil {
		return nil, err
	}
	settings, err := body.settings()
	if err := cmp.Or(s.checkFormat(settings.format), err); err != nil {
		return nil, &failure{http.StatusUnprocessableEntity, codeInvalid, "Invalid consumer configuration: " + err.Error()}
	}
	one := &consumer{
		server: s, key: consumerKey{user.Principal, group, name}, settings: settings,
		userGroups: user.Groups, credential: user.Credential, used: time.Now(),
	}
	if err := s.consumers.add(one.key, one); err != nil {
		return nil, err
	}
	base := url.URL{Scheme: rpc.Scheme(r), Host: r.Host, Path: "/consumers/" + group + "/instances/" + name}
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok && r.Host == "" {
		base.Host = local.String()
	}
	base.RawPath = "/consumers/" + url.PathEscape(group) + "/instances/" + url.PathEscape(name)
	return map[string]string{"instance_id": name, "base_uri": base.String()}, nil
}

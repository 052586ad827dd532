package objstore

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// Open returns the store that a URL names. It makes no request, so a store that can't be reached is found by the first call; see Probe.
//
//	s3://bucket/prefix?region=eu-west-1&endpoint=https://minio:9000&path-style=true
//	gs://bucket/prefix?endpoint=http://127.0.0.1:4443
//	azblob://container/prefix?account=name&endpoint=http://127.0.0.1:10000/name
//	file:///mnt/archive/prefix
//
// The options and the prefix are optional. Credentials are never part of the URL; see docs/object-stores.md.
func Open(address string, o Options) (*Store, error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("%q is not a URL", withoutOptions(address))
	}
	k, ok := kinds[u.Scheme]
	if !ok {
		return nil, fmt.Errorf("%q: the URL scheme must be one of %s", withoutOptions(address), strings.Join(slices.Sorted(maps.Keys(kinds)), ", "))
	}
	name := u.Scheme + "://" + u.Host
	if u.User != nil || u.Fragment != "" {
		return nil, fmt.Errorf("%s: the URL must not contain a user, password or fragment; credentials come from the environment", name)
	}
	options, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%s: invalid query string", name)
	}
	for option, values := range options {
		if !slices.Contains(k.options, option) || len(values) != 1 {
			return nil, fmt.Errorf("%s: option %q is unknown or given twice; valid options are %q", name, option, k.options)
		}
	}
	for _, option := range []string{"sse-kms-key-id", "kms-key", "encryption-scope"} {
		if options.Has(option) && options.Get(option) == "" { // for example, from an unset variable
			return nil, fmt.Errorf("%s: option %q is empty", name, option)
		}
	}
	if u.Scheme == "file" {
		return openDir(u, o)
	}
	prefix := strings.Trim(u.Path, "/")
	if u.Host == "" {
		return nil, fmt.Errorf("%s: the name of a bucket or container is missing", name)
	}
	if err := checkName(prefix, true); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if e := options.Get("endpoint"); e != "" {
		if _, err := parseEndpoint(e); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	b, err := k.open(u.Host, options, o.Env.Clock)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return newStore(name, prefix, b, o), nil
}

// kinds maps each URL scheme to its options and backend.
var kinds = map[string]struct {
	options []string
	open    func(bucket string, options url.Values, clock env.Clock) (backend, error)
}{
	"s3":     {[]string{"dualstack", "endpoint", "path-style", "region", "sse", "sse-kms-key-id"}, openS3},
	"gs":     {[]string{"endpoint", "kms-key"}, openGCS},
	"azblob": {[]string{"account", "encryption-scope", "endpoint"}, openAzure},
	"file":   {nil, nil},
}

// withoutOptions strips possible secrets from an invalid URL.
func withoutOptions(address string) string {
	if i := strings.LastIndexByte(address, '@'); i >= 0 {
		address = address[i+1:]
	}
	address, _, _ = strings.Cut(address, "?")
	return short(address)
}

func parseEndpoint(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("endpoint %q is not http://host:port or https://host:port", withoutOptions(address))
	}
	return u, nil
}

// newTransport is for large bodies: one connection for each request in flight, as those of HTTP/2 would share one window.
func newTransport() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSClientConfig, t.TLSNextProto, t.Protocols = nil, nil, new(http.Protocols) // the copy would still offer HTTP/2 in its handshakes
	t.Protocols.SetHTTP1(true)
	t.MaxIdleConns, t.MaxIdleConnsPerHost = 0, 64
	t.IdleConnTimeout = time.Minute
	t.WriteBufferSize, t.ReadBufferSize = 256<<10, 64<<10
	t.DisableCompression = true
	return t
}

package tracing

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/text/textfile"
)

// Signal is a kind of data, by its name in OpenTelemetry's variables.
type Signal string

// The signals that are sent.
const (
	Traces  Signal = "TRACES"
	Metrics Signal = "METRICS"
)

// Settings configure the export of a signal.
type Settings struct {
	Signal   Signal
	Endpoint string // the whole URL
	Headers  map[string]string
	Timeout  time.Duration
	Gzip     bool
	TLS      *tls.Config
	Resource []Attribute // identifies the sender
}

// defaultEndpoint is where OpenTelemetry's collector listens on the same machine.
const defaultEndpoint = "http://localhost:4318"

// ReadSettings reads OpenTelemetry's environment variables. Each OTEL_EXPORTER_OTLP_* variable has a signal-specific variant, such as
// OTEL_EXPORTER_OTLP_TRACES_*, which takes precedence.
func ReadSettings(signal Signal, getenv func(string) string, node int32) (*Settings, error) {
	own := "OTEL_EXPORTER_OTLP_" + string(signal) + "_"
	get := func(name string) string {
		return strings.TrimSpace(cmp.Or(getenv(own+name), getenv("OTEL_EXPORTER_OTLP_"+name)))
	}
	s := &Settings{
		Signal: signal, Endpoint: strings.TrimSpace(getenv(own + "ENDPOINT")), Timeout: 10 * time.Second, Gzip: get("COMPRESSION") == "gzip",
	}
	if s.Endpoint == "" {
		s.Endpoint = strings.TrimSuffix(cmp.Or(strings.TrimSpace(getenv("OTEL_EXPORTER_OTLP_ENDPOINT")), defaultEndpoint), "/") + "/v1/" + strings.ToLower(string(signal))
	}
	if u, err := url.Parse(s.Endpoint); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_ENDPOINT is not an http or https URL: %q", s.Endpoint)
	}
	if protocol := get("PROTOCOL"); protocol != "" && protocol != "http/protobuf" {
		return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL is %s; only http/protobuf is supported (collector port 4318)", protocol)
	}
	var err error
	if s.Headers, err = pairs(get("HEADERS")); err != nil {
		return nil, errors.New("OTEL_EXPORTER_OTLP_HEADERS is not a list of name=value pairs") // a value may be a secret
	}
	if text := get("TIMEOUT"); text != "" {
		ms, err := strconv.Atoi(text)
		if err != nil || ms <= 0 {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_TIMEOUT is not a number of milliseconds: %q", text)
		}
		s.Timeout = time.Duration(ms) * time.Millisecond
	}
	if s.TLS, err = readTLS(get("CERTIFICATE"), get("CLIENT_CERTIFICATE"), get("CLIENT_KEY")); err != nil {
		return nil, err
	}
	return s, s.readResource(getenv, node)
}

func (s *Settings) readResource(getenv func(string) string, node int32) error {
	more, err := pairs(getenv("OTEL_RESOURCE_ATTRIBUTES"))
	if err != nil {
		return errors.New("OTEL_RESOURCE_ATTRIBUTES is not a list of name=value pairs")
	}
	name := cmp.Or(getenv("OTEL_SERVICE_NAME"), more["service.name"], "streambus")
	s.Resource = []Attribute{Text("service.name", name), Text("service.instance.id", strconv.Itoa(int(node)))}
	for name, value := range more {
		if name != "service.name" && name != "service.instance.id" {
			s.Resource = append(s.Resource, Text(name, value))
		}
	}
	return nil
}

// pairs reads name=value,name=value, where values are escaped as in URLs.
func pairs(text string) (map[string]string, error) {
	out := map[string]string{}
	for part := range strings.SplitSeq(text, ",") {
		if strings.TrimSpace(part) == "" {
			continue
		}
		name, value, ok := strings.Cut(part, "=")
		value, err := url.PathUnescape(strings.TrimSpace(value))
		if name = strings.TrimSpace(name); !ok || err != nil || name == "" {
			return nil, errors.New("not a pair")
		}
		out[name] = value
	}
	return out, nil
}

// readTLS reads the trusted CA certificates and the client's key pair.
func readTLS(trusted, certificate, key string) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if trusted != "" {
		pem, err := textfile.Read(os.ReadFile, trusted)
		if err != nil {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_CERTIFICATE: %w", err)
		}
		if c.RootCAs = x509.NewCertPool(); !c.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_CERTIFICATE: %s contains no PEM certificate", trusted)
		}
	}
	if certificate != "" {
		pair, err := textfile.ReadKeyPair(os.ReadFile, certificate, key)
		if err != nil {
			return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}

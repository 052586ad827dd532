package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/text/regex"
)

// What a subscription to clients' metrics can choose clients by.
const (
	MatchInstanceID      = "client_instance_id"
	MatchClientID        = "client_id"
	MatchSoftwareName    = "client_software_name"
	MatchSoftwareVersion = "client_software_version"
	MatchSourceAddress   = "client_source_address"
	MatchSourcePort      = "client_source_port"
)

var matchNames = []string{MatchInstanceID, MatchClientID, MatchSoftwareName, MatchSoftwareVersion, MatchSourceAddress, MatchSourcePort}

// ClientMetrics is a subscription to the metrics of clients (KIP-714).
type ClientMetrics struct {
	Metrics  []string // prefixes of their names; * is all
	Interval time.Duration
	match    map[string]*regexp.Regexp
}

// Matches returns true if the subscription is for a client. attribute returns what the client has by one of the names above, or false if it
// has nothing.
func (m *ClientMetrics) Matches(attribute func(name string) (string, bool)) bool {
	for name, pattern := range m.match {
		if value, ok := attribute(name); !ok || !pattern.MatchString(value) {
			return false
		}
	}
	return true
}

// ParseClientMetrics reads the properties of a subscription. Those that are not set have their defaults.
func ParseClientMetrics(set map[string]string) (ClientMetrics, error) {
	m, _, err := parseClientMetrics(set)
	return m, err
}

// CheckClientMetrics returns an error if a subscription can't have these properties. Kafka's code for the error is
// INVALID_REQUEST if request is true, else INVALID_CONFIG. The texts are Kafka's.
func CheckClientMetrics(set map[string]string) (request bool, err error) {
	_, request, err = parseClientMetrics(set)
	return request, err
}

func parseClientMetrics(set map[string]string) (m ClientMetrics, request bool, err error) {
	all := map[string]string{}
	for _, k := range clientMetricsRows {
		all[k.Name] = k.Default
	}
	maps.Copy(all, set)
	values, err := parseEntity(ClientMetricsScope, all, "Unknown client metrics configuration: ")
	if err != nil {
		return m, err.(*Error).Unknown, err
	}
	interval := values["interval.ms"].(int64)
	if interval < 100 || interval > 3_600_000 {
		return m, true, &Error{Key: "interval.ms", Text: "Invalid value " + format(interval) +
			" for interval.ms, interval must be between 100 and 3600000 (1 hour)"}
	}
	match := map[string]*regexp.Regexp{}
	for _, p := range values["match"].([]string) {
		name, pattern, ok := matchPattern(p)
		if !ok {
			return m, false, &Error{Key: "match", Text: "Illegal client matching pattern: " + p}
		}
		match[name] = pattern
	}
	return ClientMetrics{values["metrics"].([]string), time.Duration(interval) * time.Millisecond, match}, false, nil
}

// matchPattern reads name=pattern. The pattern has to match the whole value.
func matchPattern(text string) (name string, pattern *regexp.Regexp, ok bool) {
	parts := strings.Split(strings.TrimRight(text, "="), "=") // as Java splits
	if len(parts) != 2 {
		return "", nil, false
	}
	name, expression := strings.TrimSpace(parts[0]), strings.TrimSpace(parts[1])
	whole, err := regex.Names.CompileWhole(expression)
	if err != nil || !slices.Contains(matchNames, name) {
		return "", nil, false
	}
	return name, whole.Regexp, true
}

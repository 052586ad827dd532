package config

import (
	"strings"
	"testing"
)

func TestInvalidTopicConfigsGetHints(t *testing.T) {
	const long = ": Not a number of type LONG"
	for _, c := range []struct{ name, value, want string }{
		{"retention.ms", "7d", "Invalid value 7d for configuration retention.ms" + long + "; write a number of milliseconds without a unit: 7d is 604800000"},
		{"segment.ms", "1.5 Hours", "Invalid value 1.5 Hours for configuration segment.ms" + long + "; write a number of milliseconds without a unit: 1.5 Hours is 5400000"},
		{"retention.ms", "1month", "Invalid value 1month for configuration retention.ms" + long + "; write a number of milliseconds without a unit"},
		{"retention.ms", "999999999999999w", "Invalid value 999999999999999w for configuration retention.ms" + long + "; write a number of milliseconds without a unit"},
		{"retention.ms", "x", "Invalid value x for configuration retention.ms" + long},
		{"retention.bytes", "1GB", "Invalid value 1GB for configuration retention.bytes" + long +
			"; write a number of bytes without a unit: 1 GB is 1000000000, and 1 GiB is 1073741824"},
		{"retention.bytes", "10Mi", "Invalid value 10Mi for configuration retention.bytes" + long + "; write a number of bytes without a unit: 10 MiB is 10485760"},
		{"min.insync.replicas", "2x", "Invalid value 2x for configuration min.insync.replicas: Not a number of type INT"},
		{"message.max.bytes", "1", "Unknown topic config name: message.max.bytes; it is a broker property; on a topic, set max.message.bytes"},
		{"log.retention.hours", "1", "Unknown topic config name: log.retention.hours; it is a broker property; on a topic, set retention.ms"},
		{"log.dirs", "1", "Unknown topic config name: log.dirs; it is a broker property, which a topic cannot override"},
		{"retention.days", "1", "Unknown topic config name: retention.days; did you mean retention.ms?"},
		{"retension.ms", "1", "Unknown topic config name: retension.ms; did you mean retention.ms?"},
		{"CLEANUP_POLICY", "1", "Unknown topic config name: CLEANUP_POLICY; did you mean cleanup.policy?"},
		{"nonsense", "1", "Unknown topic config name: nonsense"},
	} {
		if got := text(ValidateTopic(c.name, c.value)); got != c.want {
			t.Errorf("%s=%s:\n got %s\nwant %s", c.name, c.value, got, c.want)
		}
	}
}

func TestBrokerAndGroupConfigsGetHints(t *testing.T) {
	c, warnings, err := Load(Sources{Set: []string{"retention.ms=1"}})
	if err != nil || len(warnings) != 1 {
		t.Fatal(warnings, err)
	}
	_, _, hours := Load(Sources{Set: []string{"log.retention.hours=7d"}})
	for _, step := range [][2]string{
		{warnings[0].String(), "; it is a topic property; on a broker, set log.retention.ms"},
		{text(hours), "; write a number of hours without a unit: 7d is 168"},
		{text(c.CheckDynamic(map[string]string{"log.retention.hours": "1"}, false)), "[log.retention.hours]; set log.retention.ms instead of log.retention.hours"},
		{text(c.CheckGroup(map[string]string{"group.consumer.session.timeout.ms": "1"})), "; on a group, set consumer.session.timeout.ms"},
	} {
		if !strings.HasSuffix(step[0], step[1]) {
			t.Errorf("%q does not end in %q", step[0], step[1])
		}
	}
}

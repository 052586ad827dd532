package config

import (
	"strings"
	"testing"
)

const dynamicJAAS = "listener.name.x.plain.sasl.jaas.config"

func TestDynamicConfigsResolveProviders(t *testing.T) {
	t.Parallel()
	disk := map[string]string{"/users": "carol=hunter2\nms=1234"}
	c := load(t, Sources{File: allProviders, ReadFile: files(disk)})
	set := map[string]string{dynamicJAAS: "carol=${file:/users:carol}", "log.retention.ms": "${file:/users:ms}"}
	if err := c.CheckDynamic(set, true); err != nil {
		t.Fatal(err)
	}
	if bad := c.SetDynamic(Dynamic{Broker: set}); len(bad) > 0 || c.Int64("log.retention.ms") != 1234 || CheckStoredDynamic(c) != nil {
		t.Errorf("unusable: %v, retention %d", bad, c.Int64("log.retention.ms"))
	}
	for _, d := range c.DescribeBroker() {
		if d.Name == "log.retention.ms" && *d.Value != set[d.Name] {
			t.Errorf("described as %s", *d.Value)
		}
	}
	delete(disk, "/users")
	if bad := c.SetDynamic(Dynamic{Broker: set}); len(bad) != 2 || c.Secret(dynamicJAAS).Reveal() != "carol=hunter2" {
		t.Errorf("the last value is lost with the provider's file; unusable: %v", bad)
	}
	if CheckStoredDynamic(c) == nil {
		t.Error("a broker would start without the provider's file")
	}
}

func TestBadDynamicReferencesAreRejected(t *testing.T) {
	t.Parallel()
	c := load(t, Sources{File: allProviders, Environ: []string{"SECRET=hunter2", "TWO=2"}})
	for _, set := range []map[string]string{
		{dynamicJAAS: "bob=hunter2 carol=${env:NONE}"},
		{dynamicJAAS: "bob=hunter2 carol=${vault:carol}"},
		{"log.retention.ms": "${env:SECRET}"},
		{"min.insync.replicas": "${env:TWO}"},
		{"leader.replication.throttled.rate": "${env:TWO}"},
		{"listener.name.x.ssl.provider": "${env:SECRET}"},
	} {
		if err := c.CheckDynamic(set, true); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: %v", set, err)
		}
	}
}

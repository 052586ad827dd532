package operations

import (
	"strings"
	"testing"
)

func TestResourcesHaveKindsAndNames(t *testing.T) {
	for _, good := range [][3]string{
		{"topic", "a", "topic a"}, {"brokers", "1", "broker 1"}, {"broker", "", "broker default"},
		{"client-metrics", "m", "client-metrics m"}, {"groups", "g", "group g"}, {"broker-loggers", "1", "broker-logger 1"},
	} {
		if r, err := ParseConfigResource(good[0], good[1]); err != nil || r.String() != good[2] {
			t.Errorf("%v: got %v, %v", good, r, err)
		}
	}
	for _, bad := range [][2]string{{"topic", ""}, {"broker", "x"}, {"broker", "-1"}, {"broker-logger", ""}, {"thing", "a"}, {"group", ""}} {
		if r, err := ParseConfigResource(bad[0], bad[1]); !isUsage(err) {
			t.Errorf("%v: got %v, %v, want a usage error", bad, r, err)
		}
	}
	for _, o := range []DescribeConfigsOptions{
		{Kind: "thing"}, {Kind: "topic", Default: true}, {Kind: "broker", Default: true, Names: []string{"1"}}, {Kind: "broker", Names: []string{"x"}},
	} {
		if _, err := DescribeConfigs(t.Context(), Target{}, o); !isUsage(err) {
			t.Errorf("%+v: %v", o, err)
		}
	}
	for _, c := range []struct {
		op   ConfigOp
		args []string
	}{{ConfigSet, []string{"a"}}, {ConfigSet, []string{"=1"}}, {ConfigSet, []string{"a=1", "a=2"}}, {ConfigUnset, []string{"a=1"}}, {ConfigUnset, []string{""}}} {
		if _, err := ParseConfigChanges(c.op, c.args); !isUsage(err) {
			t.Errorf("%s %q: %v", c.op, c.args, err)
		}
	}
}

func TestConfigErrorNamesUnknownBroker(t *testing.T) {
	target := fake(t)
	list, err := DescribeConfigs(t.Context(), target, DescribeConfigsOptions{Kind: "broker", Names: []string{"0", "77"}})
	if len(list) != 1 || err == nil || !strings.Contains(err.Error(), "describe configs of broker 77: ") {
		t.Errorf("%+v, %v", list, err)
	}
}

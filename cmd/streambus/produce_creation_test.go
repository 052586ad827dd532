package main

import (
	"strings"
	"testing"
)

func TestProduceReportsTheTopicsThatItCreates(t *testing.T) {
	inHome(t)
	b := " -b " + broker(t, "")
	must(t, "", strings.Fields("topic create orders"+b)...)
	for _, step := range []struct{ command, input, warning string }{
		{"produce orders", "x\n", ""},
		{"produce ordres", "", ""},
		{"produce ordres", "x\ny\n", `topic "ordres" did not exist, and was created with the broker's defaults; did you mean "orders"?`},
		{"produce ordres", "x\n", ""},
		{"produce --format json", `{"topic":"orders","value":"x"} {"topic":"payments","value":"x"}`, `topic "payments" did not exist`},
	} {
		code, _, stderr := call(t, step.input, strings.Fields(step.command+b)...)
		if code != exitClean || !strings.Contains(stderr, step.warning) || strings.Count(stderr, "warning") != min(1, len(step.warning)) {
			t.Errorf("streambus %s: exit code %d, want the warning %q:\n%s", step.command, code, step.warning, stderr)
		}
	}
}

package cli

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/operations"
)

func alter(t *testing.T, target operations.Target, r operations.ConfigResource, op operations.ConfigOp, args ...string) (*operations.AlteredConfigs, error) {
	t.Helper()
	changes, err := operations.ParseConfigChanges(op, args)
	if err != nil {
		t.Fatal(err)
	}
	return operations.AlterConfigs(t.Context(), target, operations.AlterConfigsOptions{Resource: r, Changes: changes})
}

func mustAlter(t *testing.T, target operations.Target, r operations.ConfigResource, op operations.ConfigOp, args ...string) {
	t.Helper()
	if _, err := alter(t, target, r, op, args...); err != nil {
		t.Fatal(err)
	}
}

// overrides returns the topic configs that describe shows by default, as key=value.
func overrides(t *testing.T, target operations.Target, topic string) string {
	t.Helper()
	list, err := operations.DescribeConfigs(t.Context(), target, operations.DescribeConfigsOptions{Kind: "topic", Names: []string{topic}})
	if err != nil || len(list) != 1 {
		t.Fatalf("%+v, %v", list, err)
	}
	var parts []string
	for _, c := range list[0].Configs {
		if c.Source == "DYNAMIC_TOPIC_CONFIG" {
			parts = append(parts, c.Name+"="+*c.Value)
		}
	}
	return strings.Join(parts, " ")
}

func TestPropertiesAreSetChangedAndUnset(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	a := operations.ConfigResource{Kind: "topic", Name: "a"}
	mustAlter(t, target, a, operations.ConfigSet, "retention.ms=1000", "cleanup.policy=delete")
	if got := overrides(t, target, "a"); got != "cleanup.policy=delete retention.ms=1000" {
		t.Errorf("set: %s", got)
	}
	altered, err := alter(t, target, a, operations.ConfigAppend, "cleanup.policy=compact")
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(altered, WriteAlteredConfigs)), `
	changed topic a
	KEY             CHANGE  VALUE    BEFORE
	cleanup.policy  append  compact  delete
	`)
	mustAlter(t, target, a, operations.ConfigSubtract, "cleanup.policy=delete")
	mustAlter(t, target, a, operations.ConfigUnset, "retention.ms")
	if got := overrides(t, target, "a"); got != "cleanup.policy=compact" {
		t.Errorf("unset: %s", got)
	}
	if _, err := alter(t, target, a, operations.ConfigUnset, "retention.sm"); err == nil || !strings.Contains(err.Error(), `unknown property "retention.sm"`) {
		t.Errorf("a property that doesn't exist: %v", err)
	}
	_, err = alter(t, target, operations.ConfigResource{Kind: "topic", Name: "nope"}, operations.ConfigSet, "retention.ms=1")
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || !strings.Contains(err.Error(), "topic nope") {
		t.Errorf("a topic that is not there: %v", err)
	}
}

func TestADryRunChangesNoProperty(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	changes, err := operations.ParseConfigChanges(operations.ConfigSet, []string{"retention.ms=1000"})
	if err != nil {
		t.Fatal(err)
	}
	altered, err := operations.AlterConfigs(t.Context(), target, operations.AlterConfigsOptions{Resource: operations.ConfigResource{Kind: "topic", Name: "a"}, Changes: changes, DryRun: true})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, regexp.MustCompile(`\d{4}-\S+Z`).ReplaceAllString(table(t, WithTable(altered, WriteAlteredConfigs)), "TIME"), `
	would change: topic a
	KEY           CHANGE  VALUE  BEFORE
	retention.ms  set     1000   604800000  Records older than TIME will be deleted: up to 0 of 0 now.
	`)
	if got := overrides(t, target, "a"); got != "" {
		t.Errorf("set: %s", got)
	}
}

func TestOnlyNonDefaultConfigsAreDescribed(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "b", "a"))
	mustAlter(t, target, operations.ConfigResource{Kind: "topic", Name: "a"}, operations.ConfigSet, "retention.ms=1000")
	list, err := operations.DescribeConfigs(t.Context(), target, operations.DescribeConfigsOptions{Kind: "topics"})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(list, WriteConfigDescriptions)), `
	topic a
	KEY           VALUE  SOURCE
	retention.ms  1000   DYNAMIC_TOPIC_CONFIG

	topic b
	nothing differs from the defaults
	`)
	all, err := operations.DescribeConfigs(t.Context(), target, operations.DescribeConfigsOptions{Kind: "topic", Names: []string{"a", "nope"}, All: true, Verbose: true})
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || len(all) != 1 || len(all[0].Configs) < 5 {
		t.Fatalf("%+v, %v", all, err)
	}
	if got := table(t, WithTable(all, WriteConfigDescriptions)); !strings.Contains(got, "KEY ") || !strings.Contains(got, "READ-ONLY  SYNONYMS\n") {
		t.Errorf("got\n%s", got)
	}
}

func TestConfigurationsAreCompared(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a", "b"))
	mustAlter(t, target, operations.ConfigResource{Kind: "topic", Name: "a"}, operations.ConfigSet, "retention.ms=1000", "cleanup.policy=compact")
	mustAlter(t, target, operations.ConfigResource{Kind: "topic", Name: "b"}, operations.ConfigSet, "retention.ms=1000", "segment.ms=5000")
	diff, err := operations.DiffConfigs(t.Context(), target, operations.ConfigResource{Kind: "topic", Name: "a"}, operations.ConfigResource{Kind: "topic", Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	if got := table(t, WithTable(diff, WriteConfigDiff)); !strings.HasPrefix(got, "KEY             topic a  ") || strings.Contains(got, "retention.ms") ||
		!strings.Contains(got, "cleanup.policy  compact  ") || !strings.Contains(got, "segment.ms      ") {
		t.Errorf("got\n%s", got)
	}
	_, err = operations.DiffConfigs(t.Context(), target, operations.ConfigResource{Kind: "topic", Name: "a"}, operations.ConfigResource{Kind: "topic", Name: "a"})
	if !isUsage(err) {
		t.Errorf("the same twice: %v", err)
	}
}

func TestValuesStayOnOneLine(t *testing.T) {
	text, empty := "a\nb\tc", ""
	for want, got := range map[string]string{
		`a\nb\tc`: shownValue(&text, false), `""`: shownValue(&empty, false), "-": shownValue(nil, false), "(hidden)": shownValue(&text, true),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

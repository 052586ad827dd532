package config

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestEveryDynamicPropertyHasALevel(t *testing.T) {
	text, err := os.ReadFile("testdata/dynamic_levels.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if level, property, _ := strings.Cut(strings.TrimSpace(line), " "); level != "#" {
			listed[property] = true
		}
	}
	for _, k := range slices.Concat(table, groupRows, clientMetricsRows, throttles, []Key{*clientCAUserKey}) {
		property := k.Name + " " + string(k.Scope)
		if k.Update == ReadOnly {
			continue
		}
		if !listed[property] {
			t.Errorf("the dynamic %s property %s has no level: add it to testdata/dynamic_levels.txt and controller/gated_configs.go", k.Scope, k.Name)
		}
		delete(listed, property)
	}
	for property := range listed {
		t.Errorf("testdata/dynamic_levels.txt lists %q, which is not dynamic", property)
	}
}

func TestStoredTopicIgnoresOnlyWhatItDoesNotKnow(t *testing.T) {
	c, _, err := Load(Sources{})
	if err != nil {
		t.Fatal(err)
	}
	topic, err := c.StoredTopic(map[string]string{"of.a.later.release": "1", "flush.policy": "later", "max.message.bytes": "5"})
	if err != nil || topic.MaxMessageBytes != 5 {
		t.Errorf("max.message.bytes is %d: %v", topic.MaxMessageBytes, err)
	}
}

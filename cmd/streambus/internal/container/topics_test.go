package container

import (
	"reflect"
	"testing"

	"github.com/streambus/streambus/controller"
)

func TestTopicsWithACustomSeparator(t *testing.T) {
	plan, err := scenario{env: "KAFKA_CREATE_TOPICS=a\nb:3:1:compact,delete\n | KAFKA_CREATE_TOPICS_SEPARATOR=$'\n'"}.translate(t, t.TempDir())
	must(t, err)
	want := []controller.CreateTopic{
		{Name: "a", NumPartitions: 1, ReplicationFactor: -1},
		{Name: "b", NumPartitions: 3, ReplicationFactor: 1, Configs: map[string]*string{policyKey: new("compact,delete")}},
	}
	if !reflect.DeepEqual(plan.Topics.list, want) {
		t.Errorf("got %+v", plan.Topics.list)
	}
}

func TestInvalidTopicsPreventStartup(t *testing.T) {
	for topics, err := range map[string]string{
		"a:x":                      "expected NAME",
		"a:0":                      "expected NAME",
		"a:1:1:compact:x":          "expected NAME",
		"a/b":                      `"a/b"`,
		"a:1:1:keep":               policyKey,
		"a:1:3":                    "use 1 replica",
		"a:1:1:compact,delete":     "SEPARATOR",
		"a:1:1:compact --config x": "kafka-topics",
		"a | START_TIMEOUT=soon":   "START_TIMEOUT",
	} {
		t.Run(topics, scenario{env: "KAFKA_CREATE_TOPICS=" + topics, err: err}.check)
	}
}

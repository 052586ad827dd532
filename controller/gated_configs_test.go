package controller

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestFlushPolicyNeedsItsLevel(t *testing.T) {
	for _, topic := range []string{"t", kafkaproto.OffsetsTopic} {
		for level, allowed := range map[int16]bool{7: false, 8: true} {
			err := checkGatedConfigs(level, ConfigResource{TopicConfig, topic}, nil, map[string]string{"flush.policy": "always"})
			if (err == nil) != allowed {
				t.Errorf("%s at level %d: %v", topic, level, err)
			}
		}
	}
}

// A test in package config checks that the file lists every dynamic property.
func TestDynamicConfigsNeedTheirLevels(t *testing.T) {
	text, err := os.ReadFile("../internal/config/testdata/dynamic_levels.txt")
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[string]ConfigKind{"broker": BrokerConfig, "topic": TopicConfig, "group": GroupConfig, "client metrics": ClientMetricsConfig}
	for line := range strings.Lines(string(text)) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		if fields[0] == "#" {
			continue
		}
		required, err := strconv.Atoi(fields[0])
		if err != nil || required > newestLevel {
			t.Fatalf("invalid level in %q", line)
		}
		key := fields[1]
		value := ""
		if widened, ok := widenedConfigs[key]; ok {
			value = widened.original[0]
		}
		for level := range int16(newestLevel + 1) {
			err := cmp.Or(checkGatedConfigs(level, ConfigResource{kinds[fields[2]], "1"}, nil, map[string]string{key: value}),
				checkRegistryConfigs(level, "t", map[string]string{key: ""}))
			if (err == nil) != (int(level) >= required) {
				t.Errorf("%s needs level %d, but level %d returns %v", key, required, level, err)
			}
		}
	}
}

func TestOnlyAddedBrokerConfigsAreGated(t *testing.T) {
	defaults := ConfigResource{Kind: BrokerConfig}
	image, _, err := NewImage().Replay(append(firstReleaseCluster(), &FeatureChanged{Name: StreambusVersion, Level: 6, Epoch: 4},
		&ConfigChanged{Resource: defaults, Key: "log.flush.policy", Value: new("never")},
		&ConfigChanged{Resource: defaults, Key: "ssl.client.ca.user.alice", Value: new("0")}))
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine(image, Defaults{})
	for _, step := range []struct {
		key      string
		value    *string
		accepted bool
	}{
		{"log.retention.ms", new("1000"), true},
		{"log.message.validation", new("full"), false},
		{"listener.name.client.ssl.client.ca.certificates", new(""), false},
		{"ssl.client.ca.user.alice/revoked", new("1"), true},
		{"log.flush.policy", new("always"), true},
		{"log.flush.policy", nil, true},
		{"log.flush.policy", new("always"), false},
	} {
		change := ChangeConfig{Kind: BrokerConfig, Set: map[string]*string{step.key: step.value}}
		r := m.Step(time.Time{}, Input{Command: ChangeConfigs{Resources: []ChangeConfig{change}}})
		if err := m.Replay(r.Records); err != nil {
			t.Fatal(err)
		}
		if err := r.Replies[0].Value.([]ChangeConfigsResult)[0].Err; (err == nil) != step.accepted {
			t.Errorf("changing %s returns %v, want accepted: %v", step.key, err, step.accepted)
		}
	}
}

func TestIcebergValuesNeedTheirLevel(t *testing.T) {
	for _, c := range []struct {
		key, stored, value string
		level              int16
	}{
		{"iceberg.table.name", "", "orders", 6},
		{"iceberg.mode", "", "schema", 5},
		{"iceberg.mode", "", "json", 6},
		{"iceberg.mode", "schema", " columns ", 6},
		{"iceberg.mode", "disabled", "text", 6},
		{"iceberg.mode", "json", "text", 5}, // an earlier release has accepted the stored value
		{"iceberg.mode", "json", "disabled", 5},
		{"iceberg.partition.by", "", "none", 5},
		{"iceberg.partition.by", "day", " hour ", 5},
		{"iceberg.partition.by", "day", "day, bucket(4, key)", 6},
	} {
		for _, level := range []int16{5, 6} {
			t.Run(fmt.Sprint(c, level), func(t *testing.T) {
				topic := ConfigResource{TopicConfig, "t"}
				current := map[string]string{}
				if c.stored != "" {
					current[c.key] = c.stored
				}
				image, _, err := NewImage().Replay([]Event{&FeatureChanged{Name: StreambusVersion, Level: level}})
				if err != nil {
					t.Fatal(err)
				}
				err = (&decision{img: image}).checkConfigs(topic, current, map[string]string{c.key: c.value})
				if (err == nil) != (level >= c.level) {
					t.Errorf("got %v", err)
				}
			})
		}
	}
}

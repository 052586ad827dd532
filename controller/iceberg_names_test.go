package controller

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

func TestOnlyExistingIcebergNamesMayDifferInCase(t *testing.T) {
	t.Parallel()
	events := append(firstReleaseCluster(), &FeatureChanged{Name: StreambusVersion, Level: 6, Epoch: 4})
	for i, name := range []string{"orders", "Orders", "ORDERS"} {
		id := kafkaproto.TopicID{byte(i + 1)}
		events = append(events, &TopicCreated{Name: name, ID: id}, &PartitionChanged{Topic: id})
		if name != "ORDERS" {
			events = append(events, &ConfigChanged{Resource: ConfigResource{TopicConfig, name}, Key: config.IcebergModeKey, Value: new("key_value")})
		}
	}
	image, _, err := NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	m := NewMachine(image, Defaults{})
	for _, step := range []struct {
		topic, key, value string
		accepted          bool
	}{
		{"ORDERS", "iceberg.mode", "key_value", false},
		{"Orders", "retention.ms", "1000", true},
		{"Orders", "iceberg.mode", "disabled", true},
		{"Orders", "iceberg.mode", "key_value", false},
		{"Orders", "iceberg.table.name", "Items", true},
		{"Orders", "iceberg.mode", "key_value", true},
		{"Orders", "iceberg.table.name", "items", true},
		{"orders", "iceberg.table.name", "ITEMS", false},
	} {
		change := ChangeConfig{Kind: TopicConfig, Name: step.topic, Set: map[string]*string{step.key: &step.value}}
		if err := m.Replay(m.Step(time.Time{}, Input{Command: ChangeConfigs{Resources: []ChangeConfig{change}}}).Records); err != nil {
			t.Fatal(err)
		}
		if got := m.Image().Config(TopicConfig, step.topic)[step.key]; (got == step.value) != step.accepted {
			t.Errorf("%+v: the value is %q", step, got)
		}
	}
}

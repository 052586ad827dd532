package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/config"
)

func TestOptionsDefaultsAndGroupOverrides(t *testing.T) {
	c, _, err := config.Load(config.Sources{})
	if err != nil {
		t.Fatal(err)
	}
	h := &topicHistory{t: t, image: controller.NewImage()}
	value := "6000"
	h.happen(&controller.ConfigChanged{
		Resource: controller.ConfigResource{Kind: controller.GroupConfig, Name: "slow"}, Key: "consumer.heartbeat.interval.ms", Value: &value,
	})
	o := Options(c, h.image).Consumer
	usual := consumer.Times{SessionTimeout: 45 * time.Second, HeartbeatInterval: 5 * time.Second, AssignmentInterval: time.Second}
	slow := usual
	slow.HeartbeatInterval = 6 * time.Second
	if o.Times != usual || len(o.OfGroup) != 1 || o.OfGroup["slow"] != slow {
		t.Errorf("%+v, %+v", o.Times, o.OfGroup)
	}
	if !slices.Equal(o.Assignors, []string{"uniform", "range"}) || o.Migration != (consumer.Migration{Upgrade: true, Downgrade: true}) || o.RegexRefresh != 10*time.Minute {
		t.Errorf("%+v", o)
	}
}

func TestOptionsFollowTheConfiguration(t *testing.T) {
	for policy, want := range map[string]consumer.Migration{"disabled": {}, "Upgrade": {Upgrade: true}, "DOWNGRADE": {Downgrade: true}} {
		c, _, err := config.Load(config.Sources{Set: []string{
			"group.consumer.migration.policy=" + policy, "group.consumer.assignors=org.apache.kafka.coordinator.group.assignor.RangeAssignor", "group.consumer.max.size=7",
		}})
		if err != nil {
			t.Fatal(err)
		}
		o := Options(c, controller.NewImage()).Consumer
		if o.Migration != want || !slices.Equal(o.Assignors, []string{"range"}) || o.MaxSize != 7 {
			t.Errorf("%s: %+v", policy, o)
		}
	}
}

func TestOffsetsTopicLimitsBatchSize(t *testing.T) {
	t.Parallel()
	c, _, err := config.Load(config.Sources{Set: []string{"message.max.bytes=2000000"}})
	if err != nil {
		t.Fatal(err)
	}
	h := &topicHistory{t: t, image: controller.NewImage()}
	if got := Options(c, h.image).MaxBatchBytes; got != 2_000_000 {
		t.Errorf("broker default: %d", got)
	}
	topic := controller.ConfigResource{Kind: controller.TopicConfig, Name: "__consumer_offsets"}
	value := "9000000"
	h.happen(&controller.TopicCreated{ID: [16]byte{1}, Name: topic.Name}, createdWith(1, 1, 1)[1])
	h.happen(&controller.ConfigChanged{Resource: topic, Key: "max.message.bytes", Value: &value})
	if got := Options(c, h.image).MaxBatchBytes; got != 9_000_000 {
		t.Errorf("topic override: %d", got)
	}
	if !OptionsChanged(controller.Changes{Configs: []controller.ConfigResource{topic}}) {
		t.Error("running coordinators do not get the change")
	}
}

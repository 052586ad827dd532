package repairplan

import (
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func TestOnlyCopyExcludesOtherReplicasAndTieredStorage(t *testing.T) {
	id := kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}}
	for _, c := range []struct {
		replicas []int32
		key      string
		tiered   string
		want     bool
	}{
		{[]int32{1}, "remote.storage.enable", "false", true},
		{[]int32{1}, "remote.storage.enable", "true", false},
		{[]int32{1}, "diskless.enable", "true", false},
		{[]int32{1, 2}, "remote.storage.enable", "false", false}, // although broker 2 is out of sync
		{[]int32{2}, "remote.storage.enable", "false", false},
	} {
		image, _, err := controller.NewImage().Replay([]controller.Event{
			&controller.TopicCreated{Name: "orders", ID: id.Topic},
			&controller.PartitionChanged{Topic: id.Topic, Partition: controller.Partition{Replicas: c.replicas, ISR: c.replicas[:1]}},
			&controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.TopicConfig, Name: "orders"}, Key: c.key, Value: &c.tiered},
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := OnlyCopy(image, 1)(id); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

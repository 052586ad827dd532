package cli

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func TestTimestampsAfter2262(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	client, err := kgo.NewClient(kgo.SeedBrokers(target.Bootstrap...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	topics, err := (&kmsg.MetadataRequest{}).RequestWith(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, timestamp := range []kafkaproto.Timestamp{1767225600000000, 1000, 1767225600000000000, -1, math.MaxInt64} {
		want = append(want, fmt.Sprint(int64(timestamp)))
		builder := kafkaproto.NewBuilder()
		builder.Append(kafkaproto.Record{Timestamp: timestamp})
		batch, err := builder.Batch()
		if err != nil {
			t.Fatal(err)
		}
		batch.SetPartitionLeaderEpoch(-1)
		req := kmsg.NewPtrProduceRequest()
		req.Acks = -1
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: "a", TopicID: topics.Topics[0].TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
		resp, err := req.RequestWith(t.Context(), client.Broker(int(topics.Topics[0].Partitions[0].Leader)))
		if err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("%+v, %v", resp, err)
		}
	}
	consuming := NewConsumeOptions("a")
	consuming.Template = `%T\n`
	if got := strings.Fields(consume(t, target, consuming)); !slices.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
	earliest := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	if _, err := earliest.RequestWith(t.Context(), client); err != nil {
		t.Fatal(err)
	}
	sharing := ConsumeGroupOptions{Group: "workers"}
	sharing.Topics = []string{"a"}
	sharing.Template = consuming.Template
	sharing.Count = 5
	var out strings.Builder
	if _, err := ConsumeShare(t.Context(), target, sharing, &out); err != nil || !slices.Equal(strings.Fields(out.String()), want) {
		t.Errorf("a share consumer got %q, want %s: %v", &out, want, err)
	}
	o := NewProduceOptions("a")
	o.Input = InputJSON
	if _, err := Produce(t.Context(), target, o, strings.NewReader(`{"timestamp":1767225600000000}`)); !strings.Contains(fmt.Sprint(err), "outside the years") {
		t.Errorf("produce: %v", err)
	}
}

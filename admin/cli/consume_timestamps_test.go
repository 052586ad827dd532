package cli

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func TestTimestampsBeyondTheClientsRange(t *testing.T) {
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
	shared := &kgo.Record{Topic: "a", Offset: 2, Timestamp: time.Unix(0, 1)} // as a share consumer gets it
	err = restoreTimestamps(t.Context(), client, kgo.Fetches{{Topics: []kgo.FetchTopic{{Partitions: []kgo.FetchPartition{{Records: []*kgo.Record{shared}}}}}}})
	if got := fmt.Sprint(shared.Timestamp.UnixMilli()); err != nil || got != want[2] {
		t.Errorf("fetched again: %s, %v", got, err)
	}
	o := NewProduceOptions("a")
	o.Input = InputJSON
	if _, err := Produce(t.Context(), target, o, strings.NewReader(`{"timestamp":1767225600000000}`)); !strings.Contains(fmt.Sprint(err), "outside the years") {
		t.Errorf("produce: %v", err)
	}
}

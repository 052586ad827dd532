package partition

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// A response is handled inline only if it waits for nothing but a small write.
func TestOnlySmallResponsesAreHandledInline(t *testing.T) {
	id := func(i kafkaproto.PartitionID) kafkaproto.TopicPartition {
		return kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}, Partition: i}
	}
	r := &fetchCycle{fetcher: &fetcher{ctx: context.Background()}, sessionGeneration: 1, partitions: make(map[kafkaproto.TopicPartition]*followerState)}
	const durable = 2 // the partition whose topic is durable
	for i := range kafkaproto.PartitionID(3) {
		p := &Partition{id: id(i)}
		p.topic.Store(&topicSettings{rules: replication.Rules{Durable: i == durable}})
		r.partitions[id(i)] = &followerState{p: p}
	}
	small, half := make([]byte, 1000), make([]byte, log.MaxInline/2)
	with := func(partition int32, records []byte, change ...func(*kmsg.FetchResponseTopicPartition)) kmsg.FetchResponseTopicPartition {
		p := kmsg.NewFetchResponseTopicPartition()
		p.Partition, p.RecordBatches = partition, records
		for _, c := range change {
			c(&p)
		}
		return p
	}
	type parts = []kmsg.FetchResponseTopicPartition
	for name, c := range map[string]struct {
		parts parts
		want  bool
	}{
		"nothing":                           {nil, true},
		"a high watermark":                  {parts{with(0, nil)}, true},
		"few records":                       {parts{with(0, small)}, true},
		"few records and a high watermark":  {parts{with(0, small), with(1, nil)}, true},
		"few records of two":                {parts{with(0, small), with(1, small)}, true},
		"many records":                      {parts{with(0, make([]byte, log.MaxInline+1))}, false},
		"many records of two":               {parts{with(0, half), with(1, append(half, 0))}, false},
		"records that have to be flushed":   {parts{with(0, nil), with(durable, small)}, false},
		"the high watermark of such":        {parts{with(0, small), with(durable, nil)}, true},
		"a partition that isn't fetched":    {parts{with(0, small), with(7, nil)}, false},
		"an error":                          {parts{with(0, small), with(1, nil, func(p *kmsg.FetchResponseTopicPartition) { p.ErrorCode = 1 })}, false},
		"an epoch after which logs diverge": {parts{with(0, nil, func(p *kmsg.FetchResponseTopicPartition) { p.DivergingEpoch.Epoch = 3 })}, false},
	} {
		a := fetchResult{sessionGeneration: 1, Fetched: Fetched{Response: &kmsg.FetchResponse{}}}
		if len(c.parts) > 0 {
			a.Response.Topics = []kmsg.FetchResponseTopic{{TopicID: id(0).Topic, Partitions: c.parts}}
		}
		if got := r.canHandleInline(&a); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
	for name, a := range map[string]fetchResult{
		"of an earlier session":       {sessionGeneration: 0, Fetched: Fetched{Response: &kmsg.FetchResponse{}}},
		"the session's first":         {sessionGeneration: 1, full: true, Fetched: Fetched{Response: &kmsg.FetchResponse{}}},
		"an error of the session":     {sessionGeneration: 1, Fetched: Fetched{Response: &kmsg.FetchResponse{ErrorCode: 71}}},
		"no response from the leader": {sessionGeneration: 1, Fetched: Fetched{Err: context.Canceled}},
	} {
		if r.canHandleInline(&a) {
			t.Errorf("%s is taken in at once", name)
		}
	}
}

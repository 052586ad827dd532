package operations

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var errNoLeaderResponse = errors.New("no response from the partition leader")

// queryLeaders sends ListOffsets (key 2) to the leaders of partitions. prepare fills in the request for each partition, and found receives
// each successful response. It returns the errors of the other partitions.
func queryLeaders[T any](ctx context.Context, client *kgo.Client, of map[topicPartition]T,
	prepare func(T, *kmsg.ListOffsetsRequestTopicPartition), found func(T, *kmsg.ListOffsetsResponseTopicPartition),
) (failed map[topicPartition]error) {
	failed = map[topicPartition]error{}
	if len(of) == 0 {
		return failed
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	for _, key := range sortedKeys(of) {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != key.topic {
			topic := kmsg.NewListOffsetsRequestTopic()
			topic.Topic = key.topic
			req.Topics = append(req.Topics, topic)
		}
		failed[key] = errNoLeaderResponse
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = key.partition
		prepare(of[key], &p)
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	for _, shard := range client.RequestSharded(ctx, req) {
		resp, ok := shard.Resp.(*kmsg.ListOffsetsResponse)
		if shard.Err != nil || !ok {
			for _, t := range shard.Req.(*kmsg.ListOffsetsRequest).Topics {
				for _, p := range t.Partitions {
					failed[topicPartition{t.Topic, p.Partition}] = firstOf(shard.Err, errNoLeaderResponse)
				}
			}
			continue
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				key := topicPartition{t.Topic, p.Partition}
				if item, ok := of[key]; ok && p.ErrorCode == 0 {
					delete(failed, key)
					found(item, p)
				} else if ok {
					failed[key] = kerr.ErrorForCode(p.ErrorCode)
				}
			}
		}
	}
	return failed
}

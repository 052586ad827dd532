package cli

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// askLeaders asks the leaders of partitions for offsets (ListOffsets, key 2). ask completes the question about each, and found takes the answer.
// Partitions whose leader does not answer, or with an error, are left out.
func askLeaders[T any](ctx context.Context, client *kgo.Client, of map[topicPartition]T,
	ask func(T, *kmsg.ListOffsetsRequestTopicPartition), found func(T, *kmsg.ListOffsetsResponseTopicPartition),
) {
	if len(of) == 0 {
		return
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	for _, key := range sortedKeys(of) {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != key.topic {
			topic := kmsg.NewListOffsetsRequestTopic()
			topic.Topic = key.topic
			req.Topics = append(req.Topics, topic)
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = key.partition
		ask(of[key], &p)
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	for _, shard := range client.RequestSharded(ctx, req) {
		resp, ok := shard.Resp.(*kmsg.ListOffsetsResponse)
		if shard.Err != nil || !ok {
			continue
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				if asked, ok := of[topicPartition{t.Topic, p.Partition}]; ok && p.ErrorCode == 0 {
					found(asked, p)
				}
			}
		}
	}
}

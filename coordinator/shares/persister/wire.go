package persister

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// request wraps an input in a Kafka request for another node.
func request(k shares.Key, input any) kmsg.Request {
	switch in := input.(type) {
	case shares.Initialize:
		return &kmsg.InitializeShareGroupStateRequest{GroupID: k.Group, Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
			TopicID: k.Topic, Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{
				Partition: k.Partition, StateEpoch: in.StateEpoch, StartOffset: int64(in.Start), UnknownTags: positionTags(in.IfUnchangedSince),
			}},
		}}}
	case shares.Read:
		return &kmsg.ReadShareGroupStateRequest{GroupID: k.Group, Topics: []kmsg.ReadShareGroupStateRequestTopic{{
			TopicID: k.Topic, Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{Partition: k.Partition, LeaderEpoch: in.LeaderEpoch}},
		}}}
	case shares.Write:
		part := kmsg.WriteShareGroupStateRequestTopicPartition{
			Partition: k.Partition, StateEpoch: in.StateEpoch, LeaderEpoch: in.LeaderEpoch, StartOffset: int64(in.Start), DeliveryCompleteCount: in.CompleteCount,
		}
		for _, b := range in.Batches {
			part.StateBatches = append(part.StateBatches, kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch{
				FirstOffset: int64(b.First), LastOffset: int64(b.Last), DeliveryState: int8(b.State), DeliveryCount: b.Count,
			})
		}
		return &kmsg.WriteShareGroupStateRequest{GroupID: k.Group, Topics: []kmsg.WriteShareGroupStateRequestTopic{{
			TopicID: k.Topic, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{part},
		}}}
	case shares.Delete:
		return &kmsg.DeleteShareGroupStateRequest{GroupID: k.Group, Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
			TopicID: k.Topic, Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{Partition: k.Partition, UnknownTags: positionTags(in.IfUnchangedSince)}},
		}}}
	default:
		return &kmsg.ReadShareGroupStateSummaryRequest{GroupID: k.Group, Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
			TopicID: k.Topic, Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{Partition: k.Partition, LeaderEpoch: -1}},
		}}}
	}
}

// resultOf extracts the result from the response to a request for a single partition.
func resultOf(resp kmsg.Response) (any, error) {
	switch r := resp.(type) {
	case *kmsg.InitializeShareGroupStateResponse:
		if len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			return nil, errorOf(r.Topics[0].Partitions[0].ErrorCode, r.Topics[0].Partitions[0].ErrorMessage)
		}
	case *kmsg.WriteShareGroupStateResponse:
		if len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			return nil, errorOf(r.Topics[0].Partitions[0].ErrorCode, r.Topics[0].Partitions[0].ErrorMessage)
		}
	case *kmsg.DeleteShareGroupStateResponse:
		if len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			return nil, errorOf(r.Topics[0].Partitions[0].ErrorCode, r.Topics[0].Partitions[0].ErrorMessage)
		}
	case *kmsg.ReadShareGroupStateResponse:
		if len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			p := &r.Topics[0].Partitions[0]
			state := shares.State{StateEpoch: p.StateEpoch, Start: kafkaproto.Offset(p.StartOffset)}
			for _, b := range p.StateBatches {
				state.Batches = append(state.Batches, shares.Batch{
					First: kafkaproto.Offset(b.FirstOffset), Last: kafkaproto.Offset(b.LastOffset), State: shares.DeliveryState(b.DeliveryState), Count: b.DeliveryCount,
				})
			}
			return state, errorOf(p.ErrorCode, p.ErrorMessage)
		}
	case *kmsg.ReadShareGroupStateSummaryResponse:
		if len(r.Topics) == 1 && len(r.Topics[0].Partitions) == 1 {
			p := &r.Topics[0].Partitions[0]
			return shares.Summary{
				StateEpoch: p.StateEpoch, LeaderEpoch: p.LeaderEpoch, Start: kafkaproto.Offset(p.StartOffset), CompleteCount: p.DeliveryCompleteCount,
				Position: positionIn(&p.UnknownTags),
			}, errorOf(p.ErrorCode, p.ErrorMessage)
		}
	}
	return nil, fmt.Errorf("the share coordinator's response does not match the requested partitions")
}

func errorOf(code int16, text *string) error {
	switch {
	case code == 0:
		return nil
	case text != nil:
		return kafkaproto.ErrorForCode(code).With("%s", *text)
	}
	return kafkaproto.ErrorForCode(code)
}

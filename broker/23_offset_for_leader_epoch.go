package broker

// OffsetForLeaderEpoch (key 23): returns the end offset of a leader epoch (KIP-101, KIP-279)
//
// Followers and consumers (KIP-320) use it to detect log truncation.
//
// Versions: 0-4. From 1 on, the response includes the largest epoch at or below the requested one. From 2 on, the
// request includes the client's current leader epoch.
//
// Behaviour:
//   - If the client's current leader epoch is older or newer than the broker's, it gets FENCED_LEADER_EPOCH or
//     UNKNOWN_LEADER_EPOCH.
//   - An epoch that is unknown to the log returns epoch -1 and offset -1, without an error.
//   - The replica id (version 3) is ignored.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleOffsetForLeaderEpoch(s *Server, r *request) {
	req := r.req.(*kmsg.OffsetForLeaderEpochRequest)
	resp := kmsg.NewPtrOffsetForLeaderEpochResponse()
	image := s.quorum.Image()
	for i := range req.Topics {
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = req.Topics[i].Topic
		denied := r.authorizeEither(clusterAction, describeTopic, topic.Topic)
		for _, p := range req.Topics[i].Partitions {
			if req.Version < 2 {
				p.CurrentLeaderEpoch = int32(kafkaproto.NoLeaderEpoch)
			}
			topic.Partitions = append(topic.Partitions, s.endOfEpoch(image, topic.Topic, p, denied))
		}
		resp.Topics = append(resp.Topics, topic)
	}
	r.reply(resp)
}

func (s *Server) endOfEpoch(image *controller.Image, topic string, p kmsg.OffsetForLeaderEpochRequestTopicPartition, denied error) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	out := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
	out.Partition, out.LeaderEpoch, out.EndOffset = p.Partition, -1, -1
	if denied != nil {
		out.ErrorCode = kafkaproto.Code(denied)
		return out
	}
	part, err := s.findPartition(image, partitionKey{name: topic, partition: p.Partition})
	if err == nil {
		end, endErr := part.EpochEnd(kafkaproto.LeaderEpoch(p.CurrentLeaderEpoch), kafkaproto.LeaderEpoch(p.LeaderEpoch))
		if err = endErr; err == nil {
			out.LeaderEpoch, out.EndOffset = int32(end.Epoch), int64(end.End)
		}
	}
	out.ErrorCode = kafkaproto.Code(err)
	return out
}

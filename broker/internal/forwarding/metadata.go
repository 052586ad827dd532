package forwarding

// The source decides which topics exist, and which partitions are available. A mirror outlives its topic until its records are saved, and
// keeps its leader when the source has none.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// IsDeleted reports whether a name is that of a mirror whose topic the source has deleted.
func IsDeleted(source Source, image *controller.Image, topic string) bool {
	t, ok := image.Topic(topic)
	return ok && source.Lacks(t.ID)
}

// isUnlisted reports whether a list of all topics omits one. A consumer's pattern could otherwise match TOPIC.lost.
func isUnlisted(source Source, image *controller.Image, topic string) bool {
	return IsDeleted(source, image, topic) || keepsLost(image, topic)
}

// isUnavailable is false for a partition that routes lack, so that consumers can read the mirrors without the source.
func isUnavailable(routes *controller.Image, id kafkaproto.TopicID, partition int32) bool {
	t, ok := routes.TopicByID(id)
	return ok && int(partition) < len(t.Partitions) && !isAvailable(routes, t.Partitions[partition])
}

// CorrectMetadata applies the source's state to this cluster's response.
func CorrectMetadata(source Source, image *controller.Image, req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	if len(req.Topics) == 0 {
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool { return isUnlisted(source, image, textOf(t.Topic)) })
	}
	routes := source.Routes()
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.ErrorCode == 0 && source.Lacks(t.TopicID) {
			t.Partitions = []kmsg.MetadataResponseTopicPartition{}
			if slices.ContainsFunc(req.Topics, func(named kmsg.MetadataRequestTopic) bool { return named.TopicID == t.TopicID }) {
				t.ErrorCode, t.Topic = kafkaproto.ErrUnknownTopicID.Num, nil
			} else {
				t.ErrorCode, t.TopicID = kafkaproto.ErrUnknownTopicOrPartition.Num, kafkaproto.TopicID{}
			}
		}
		for j := range t.Partitions {
			if p := &t.Partitions[j]; isUnavailable(routes, t.TopicID, p.Partition) {
				p.ErrorCode, p.Leader = kafkaproto.ErrLeaderNotAvailable.Num, controller.NoLeader
			}
		}
	}
}

// CorrectPartitions is CorrectMetadata for DescribeTopicPartitions.
func CorrectPartitions(source Source, image *controller.Image, req *kmsg.DescribeTopicPartitionsRequest, resp *kmsg.DescribeTopicPartitionsResponse) {
	if len(req.Topics) == 0 {
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.DescribeTopicPartitionsResponseTopic) bool {
			return isUnlisted(source, image, textOf(t.Topic))
		})
	}
	routes := source.Routes()
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.ErrorCode == 0 && source.Lacks(t.TopicID) {
			t.ErrorCode, t.TopicID = kafkaproto.ErrUnknownTopicOrPartition.Num, kafkaproto.TopicID{}
			t.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
		}
		for j := range t.Partitions {
			if p := &t.Partitions[j]; isUnavailable(routes, t.TopicID, p.Partition) {
				p.LeaderID = controller.NoLeader
			}
		}
	}
}

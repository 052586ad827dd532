package broker

// OffsetDelete (key 47): deletes a group's committed offsets (KIP-496)
//
// Versions: 0.
//
// Behaviour:
//   - The partitions of a topic to which a live member is subscribed get GROUP_SUBSCRIBED_TO_TOPIC.
//   - Unknown partitions get UNKNOWN_TOPIC_OR_PARTITION. The other offsets are still deleted.
//   - A group-level error is returned at the top level, without any topics.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

func handleOffsetDelete(s *Server, r *request) {
	req := r.req.(*kmsg.OffsetDeleteRequest)
	resp := kmsg.NewPtrOffsetDeleteResponse()
	if err := r.authorize(deleteGroup, req.Group); err != nil {
		r.fail(err)
		return
	}
	if req.Group == "" {
		resp.ErrorCode = kafkaproto.ErrInvalidGroupID.Num
		r.reply(resp)
		return
	}
	input, entries := prepareOffsetDelete(r, s.quorum.Image(), req, resp)
	s.submitToGroup(req.Group, input, func(value any, err error) {
		results, err := typedReply[[]groups.OffsetCommitResult](value, err)
		if err == nil && len(results) != len(entries) {
			err = kafkaproto.ErrUnknownServerError
		}
		if err != nil {
			resp.ErrorCode, resp.Topics = kafkaproto.Code(err), nil
			r.reply(resp)
			return
		}
		for i, entry := range entries {
			entry.ErrorCode = kafkaproto.Code(results[i].Err)
		}
		r.reply(resp)
	})
}

// prepareOffsetDelete adds a response entry for every partition, and builds the coordinator's input from the valid
// ones. entries has their response entries, in the order of the coordinator's results.
func prepareOffsetDelete(r *request, image *controller.Image, req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) (input groups.DeleteOffsets, entries []*kmsg.OffsetDeleteResponseTopicPartition) {
	input.Group = req.Group
	resp.Topics = make([]kmsg.OffsetDeleteResponseTopic, len(req.Topics))
	for i := range req.Topics {
		from, to := &req.Topics[i], &resp.Topics[i]
		to.Topic = from.Topic
		to.Partitions = make([]kmsg.OffsetDeleteResponseTopicPartition, len(from.Partitions))
		topic, err := findTopic(image, partitionKey{name: from.Topic})
		denied := r.authorize(readTopic, from.Topic)
		toDelete := groups.OffsetFetchTopic{Topic: from.Topic}
		for j, p := range from.Partitions {
			entry := &to.Partitions[j]
			entry.Partition = p.Partition
			if denied != nil {
				entry.ErrorCode = kafkaproto.Code(denied)
				continue
			}
			if err != nil || !hasPartition(topic, p.Partition) {
				entry.ErrorCode = kafkaproto.ErrUnknownTopicOrPartition.Num
				continue
			}
			toDelete.TopicID = topic.ID
			toDelete.Partitions = append(toDelete.Partitions, kafkaproto.PartitionID(p.Partition))
			entries = append(entries, entry)
		}
		if len(toDelete.Partitions) > 0 {
			input.Topics = append(input.Topics, toDelete)
		}
	}
	return input, entries
}

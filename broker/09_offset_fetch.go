package broker

// OffsetFetch (key 9): returns the committed offsets of groups
//
// Versions: 0-10. All offsets of a group from 2, leader epochs (KIP-320) from 5, stable offsets only (KIP-447) from 7,
// several groups (KIP-709) from 8, member ids and epochs (KIP-848) from 9, topic ids (KIP-516) in 10.
//
// Behaviour:
//   - A null topic list requests all offsets of the group.
//   - A group-level error is returned in every partition in versions 0-1, at the top level in 2-7, and in the group's
//     entry from 8 on.
//   - As in Kafka, the broker does not check that a topic exists. A partition without a committed offset gets -1 and no
//     error. Only an unknown topic id is an error (UNKNOWN_TOPIC_ID).
//   - Version 10 has no topic names, so a request for all offsets omits topics without an id.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

func handleOffsetFetch(s *Server, r *request) {
	req := r.req.(*kmsg.OffsetFetchRequest)
	if req.Version < 8 {
		s.fetchOffsetsOfOneGroup(r, req)
		return
	}
	resp := kmsg.NewPtrOffsetFetchResponse()
	resp.Groups = make([]kmsg.OffsetFetchResponseGroup, len(req.Groups))
	g := newMultiReply(r, resp, len(req.Groups))
	image := s.quorum.Image()
	for i := range req.Groups {
		s.fetchOffsets(r, image, req, &req.Groups[i], &resp.Groups[i], g.done)
	}
	g.done()
}

// fetchOffsets queries the coordinator for one group's offsets, fills the group's response entry, and calls done.
func (s *Server) fetchOffsets(r *request, image *controller.Image, req *kmsg.OffsetFetchRequest, from *kmsg.OffsetFetchRequestGroup, to *kmsg.OffsetFetchResponseGroup, done func()) {
	to.Group = from.Group
	if err := r.authorize(describeGroup, from.Group); err != nil {
		to.ErrorCode = kafkaproto.Code(err)
		done()
		return
	}
	input := groups.OffsetFetch{
		Group: from.Group, MemberEpoch: -1, All: from.Topics == nil, RequireStable: req.RequireStable,
	}
	if req.Version >= 9 {
		input.MemberID, input.MemberEpoch = from.MemberID, from.MemberEpoch
	}
	var failed []kmsg.OffsetFetchResponseGroupTopic
	for i := range from.Topics {
		t := &from.Topics[i]
		key := partitionKey{byID: req.Version >= 10, id: t.TopicID, name: t.Topic}
		topic, err := findTopic(image, key)
		denied := r.authorizeTopic(describeTopic, image, key)
		switch {
		case denied != nil:
			failed = append(failed, failedOffsets(t, denied))
		case err == nil:
			input.Topics = append(input.Topics, fetchTopic(topic.Name, topic.ID, t.Partitions))
		case req.Version < 10:
			input.Topics = append(input.Topics, fetchTopic(t.Topic, kafkaproto.TopicID{}, t.Partitions))
		default:
			failed = append(failed, failedOffsets(t, err))
		}
	}
	s.submitToGroup(from.Group, input, func(value any, err error) {
		result, err := typedReply[groups.OffsetFetchResponse](value, err)
		to.ErrorCode = kafkaproto.Code(err)
		if err == nil {
			to.Topics = append(fetchedTopics(r, image, req.Version, result.Topics), failed...)
		}
		done()
	})
}

func fetchTopic(name string, id kafkaproto.TopicID, partitions []int32) groups.OffsetFetchTopic {
	t := groups.OffsetFetchTopic{Topic: name, TopicID: id, Partitions: make([]kafkaproto.PartitionID, len(partitions))}
	for i, p := range partitions {
		t.Partitions[i] = kafkaproto.PartitionID(p)
	}
	return t
}

func failedOffsets(t *kmsg.OffsetFetchRequestGroupTopic, err error) kmsg.OffsetFetchResponseGroupTopic {
	out := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, TopicID: t.TopicID}
	none := ""
	for _, p := range t.Partitions {
		out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{
			Partition: p, Offset: -1, LeaderEpoch: -1, Metadata: &none, ErrorCode: kafkaproto.Code(err),
		})
	}
	return out
}

// fetchedTopics converts the coordinator's reply. A topic has no id there if its offsets were committed before topic
// ids existed, or by other software. The id is then looked up by name.
func fetchedTopics(r *request, image *controller.Image, version int16, results []groups.FetchedTopic) []kmsg.OffsetFetchResponseGroupTopic {
	topics := make([]kmsg.OffsetFetchResponseGroupTopic, 0, len(results))
	for i := range results {
		a := &results[i]
		if !r.may(describeTopic, a.Topic) {
			continue // the client requested all topics, and may not describe this one
		}
		if version >= 10 && a.TopicID == (kafkaproto.TopicID{}) {
			topic, ok := image.Topic(a.Topic)
			if !ok {
				continue
			}
			a.TopicID = topic.ID
		}
		out := kmsg.OffsetFetchResponseGroupTopic{Topic: a.Topic, TopicID: a.TopicID}
		out.Partitions = make([]kmsg.OffsetFetchResponseGroupTopicPartition, len(a.Partitions))
		for j := range a.Partitions {
			p := &a.Partitions[j]
			out.Partitions[j] = kmsg.OffsetFetchResponseGroupTopicPartition{
				Partition: int32(p.Partition), Offset: int64(p.Offset), LeaderEpoch: int32(p.LeaderEpoch),
				Metadata: p.Metadata, ErrorCode: kafkaproto.Code(p.Err),
			}
			if p.Metadata == nil {
				out.Partitions[j].Metadata = new(string)
			}
		}
		topics = append(topics, out)
	}
	return topics
}

// fetchOffsetsOfOneGroup serves versions 0-7, which have a single group, by converting to and from the format of
// version 8.
func (s *Server) fetchOffsetsOfOneGroup(r *request, req *kmsg.OffsetFetchRequest) {
	group := kmsg.OffsetFetchRequestGroup{Group: req.Group}
	if req.Topics != nil || req.Version < 2 {
		group.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	}
	for i := range req.Topics {
		group.Topics[i].Topic, group.Topics[i].Partitions = req.Topics[i].Topic, req.Topics[i].Partitions
	}
	result := new(kmsg.OffsetFetchResponseGroup)
	s.fetchOffsets(r, s.quorum.Image(), req, &group, result, func() {
		resp := kmsg.NewPtrOffsetFetchResponse()
		resp.ErrorCode = result.ErrorCode
		if result.ErrorCode != 0 && req.Version < 2 {
			for i := range group.Topics {
				result.Topics = append(result.Topics, failedOffsets(&group.Topics[i], kafkaproto.ErrorForCode(result.ErrorCode)))
			}
		}
		resp.Topics = make([]kmsg.OffsetFetchResponseTopic, len(result.Topics))
		for i := range result.Topics {
			from, to := &result.Topics[i], &resp.Topics[i]
			to.Topic = from.Topic
			to.Partitions = make([]kmsg.OffsetFetchResponseTopicPartition, len(from.Partitions))
			for j := range from.Partitions {
				to.Partitions[j] = kmsg.OffsetFetchResponseTopicPartition(from.Partitions[j])
			}
		}
		r.reply(resp)
	})
}

// trimFailedOffsetFetch makes the result of errorResponse match the handler's own error responses.
func trimFailedOffsetFetch(resp *kmsg.OffsetFetchResponse, version int16) {
	for i := range resp.Groups {
		resp.Groups[i].Topics = nil
	}
	if version >= 2 {
		resp.Topics = nil
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			t.Partitions[i].Offset, t.Partitions[i].Metadata = -1, new(string)
		}
	}
}

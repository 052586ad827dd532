package broker

// OffsetFetch (key 9): reads the offsets that groups have committed
//
// Versions: 0-10. All offsets of a group from 2, leader epochs (KIP-320) from 5, stable offsets only (KIP-447) from 7, several groups
// (KIP-709) from 8, members of KIP-848 from 9, topic ids (KIP-516) at 10.
//
// Behaviour:
//   - A null list of topics asks for all offsets of the group.
//   - An error of the whole group is at the top of the response in versions 2-7, at the group from 8 on, and at every partition before 2.
//   - The broker does not check whether a topic exists, as in Kafka. An offset that was never committed is -1 without an error. Only an
//     unknown topic id is an error, UNKNOWN_TOPIC_ID.
//   - Version 10 has no field for topic names. If it asks for all offsets, topics without an id are omitted.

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

// fetchOffsets asks the coordinator for one group's offsets, fills the group's place in the response, and calls done.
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
		key := sessionKey{byID: req.Version >= 10, id: t.TopicID, name: t.Topic}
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
	s.askGroup(from.Group, input, func(value any, err error) {
		answer, err := answerOf[groups.OffsetFetchAnswer](value, err)
		to.ErrorCode = kafkaproto.Code(err)
		if err == nil {
			to.Topics = append(fetchedTopics(r, image, req.Version, answer.Topics), failed...)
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

// fetchedTopics converts the coordinator's answer. It may lack a topic's id, if the offset was committed before topics had ids or by other
// software; the id is then looked up by name.
func fetchedTopics(r *request, image *controller.Image, version int16, answers []groups.FetchedTopic) []kmsg.OffsetFetchResponseGroupTopic {
	topics := make([]kmsg.OffsetFetchResponseGroupTopic, 0, len(answers))
	for i := range answers {
		a := &answers[i]
		if !r.may(describeTopic, a.Topic) {
			continue // the client asked for all topics, and has no right to see this one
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

// fetchOffsetsOfOneGroup serves versions 0-7, which have one group. It asks as version 8 does and converts the answer.
func (s *Server) fetchOffsetsOfOneGroup(r *request, req *kmsg.OffsetFetchRequest) {
	group := kmsg.OffsetFetchRequestGroup{Group: req.Group}
	if req.Topics != nil || req.Version < 2 {
		group.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	}
	for i := range req.Topics {
		group.Topics[i].Topic, group.Topics[i].Partitions = req.Topics[i].Topic, req.Topics[i].Partitions
	}
	answer := new(kmsg.OffsetFetchResponseGroup)
	s.fetchOffsets(r, s.quorum.Image(), req, &group, answer, func() {
		resp := kmsg.NewPtrOffsetFetchResponse()
		resp.ErrorCode = answer.ErrorCode
		if answer.ErrorCode != 0 && req.Version < 2 {
			for i := range group.Topics {
				answer.Topics = append(answer.Topics, failedOffsets(&group.Topics[i], kafkaproto.ErrorForCode(answer.ErrorCode)))
			}
		}
		resp.Topics = make([]kmsg.OffsetFetchResponseTopic, len(answer.Topics))
		for i := range answer.Topics {
			from, to := &answer.Topics[i], &resp.Topics[i]
			to.Topic = from.Topic
			to.Partitions = make([]kmsg.OffsetFetchResponseTopicPartition, len(from.Partitions))
			for j := range from.Partitions {
				to.Partitions[j] = kmsg.OffsetFetchResponseTopicPartition(from.Partitions[j])
			}
		}
		r.reply(resp)
	})
}

// trimFailedOffsetFetch gives an errorResponse the form that the handler's errors have.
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

package broker

// DescribeShareGroupOffsets (key 90): returns the start offsets and lag of share groups (KIP-932)
//
// Versions: 0-1. The lag (KIP-1226) from 1.
//
// Behaviour:
//   - A null topic list selects all initialized partitions, except those of topics that the client may not describe.
//   - A partition without a start offset gets -1, and no error.
//   - If a partition's share coordinator is unavailable, the partition gets that error. Kafka returns only -1, which a
//     cluster link would mistake for a missing offset.

import (
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDescribeShareGroupOffsets(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.DescribeShareGroupOffsetsRequest)
	resp := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	for i := range req.Groups {
		g := &req.Groups[i]
		out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID}
		err := r.authorize(describeGroup, g.GroupID)
		if !s.servesShareGroups() {
			err = kafkaproto.ErrUnsupportedVersion
		}
		if err == nil {
			out.Topics, err = s.shareOffsets(r, g)
		}
		out.ErrorCode, out.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
		resp.Groups = append(resp.Groups, out)
	}
	r.reply(resp)
}

// shareOffsets describes the requested partitions, or all that the group has initialized.
func (s *shareServer) shareOffsets(r *request, g *kmsg.DescribeShareGroupOffsetsRequestGroup) (out []kmsg.DescribeShareGroupOffsetsResponseGroupTopic, err error) {
	image := s.quorum.Image()
	var wanted []share.NamedPartitions
	if g.Topics == nil {
		result := make(chan error, 1)
		s.submitToGroup(g.GroupID, share.ListPartitions{Group: g.GroupID}, func(value any, err error) {
			wanted, err = typedReply[[]share.NamedPartitions](value, err)
			result <- err
		})
		if err := <-result; err != nil {
			return nil, err
		}
	}
	var failed []kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	for _, t := range g.Topics {
		if err := r.authorize(describeTopic, t.Topic); err != nil {
			failed = append(failed, unknownOffsets(t.Topic, t.Partitions, err))
		} else if topic, ok := image.Topic(t.Topic); ok {
			wanted = append(wanted, share.NamedPartitions{Name: t.Topic, TopicPartitions: assign.TopicPartitions{Topic: topic.ID, Partitions: t.Partitions}})
		} else {
			failed = append(failed, unknownOffsets(t.Topic, t.Partitions, nil))
		}
	}
	for _, t := range wanted {
		if g.Topics == nil && r.authorize(describeTopic, t.Name) != nil {
			continue
		}
		topic := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: t.Name, TopicID: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: p})
		}
		out = append(out, topic)
	}
	s.fillShareOffsets(g.GroupID, out)
	return append(out, failed...), nil
}

func unknownOffsets(topic string, partitions []int32, err error) kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	out := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: topic}
	for _, p := range partitions {
		entry := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: p, StartOffset: -1, Lag: -1, ErrorCode: kafkaproto.Code(err), ErrorMessage: coordinatorMessage(withText(err))}
		out.Partitions = append(out.Partitions, entry)
	}
	return out
}

// fillShareOffsets gets the start offsets from the share coordinators and the end offsets from the partition leaders,
// and computes the lag.
func (s *shareServer) fillShareOffsets(group string, topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	var all sync.WaitGroup
	var mu sync.Mutex
	done := map[machine.Place]int32{} // records after the start offset whose delivery is complete
	var partitions []machine.Place
	_, stateExists := s.quorum.Image().Topic(kafkaproto.ShareGroupsTopic)
	for i := range topics {
		t := &topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			key := shares.Key{Group: group, Topic: t.TopicID, Partition: p.Partition}
			all.Add(1)
			s.state.Ask(key, shares.Summarize{Key: key}, func(value any, err error) {
				defer all.Done()
				p.StartOffset, p.Lag = -1, -1
				summary, ok := value.(shares.Summary)
				if stateExists && err != nil && !errors.Is(err, kafkaproto.ErrUnknownTopicOrPartition) && !errors.Is(err, kafkaproto.ErrInvalidRequest) {
					p.ErrorCode = kafkaproto.Code(err)
					p.ErrorMessage = coordinatorMessage(withText(err))
				}
				if err != nil || !ok {
					return
				}
				p.StartOffset, p.LeaderEpoch = int64(summary.Start), summary.LeaderEpoch
				if summary.Start >= 0 && summary.CompleteCount >= 0 {
					at := machine.Place{Topic: t.Topic, Partition: p.Partition}
					mu.Lock()
					done[at], partitions = summary.CompleteCount, append(partitions, at)
					mu.Unlock()
				}
			})
		}
	}
	all.Wait()
	ends := s.state.Ends(partitions)
	for i := range topics {
		t := &topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			end, ok := ends[machine.Place{Topic: t.Topic, Partition: p.Partition}]
			switch {
			case !ok:
			case end.Err != nil:
				*p = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: p.Partition, ErrorCode: kafkaproto.Code(end.Err), ErrorMessage: coordinatorMessage(withText(end.Err))}
			default:
				p.Lag = int64(end.Offset) - p.StartOffset - int64(done[machine.Place{Topic: t.Topic, Partition: p.Partition}])
				if config.DeliveryDelay(s.quorum.Image().Config(controller.TopicConfig, t.Topic)) > 0 {
					p.Lag = max(p.Lag, 0) // raising the delay moves the end back
				}
			}
		}
	}
}

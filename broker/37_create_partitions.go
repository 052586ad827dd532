package broker

// CreatePartitions (key 37): more partitions for topics that exist (KIP-195)
//
// Versions: 0-3.
//
// Behaviour:
//   - The count is the new total. Without assignments of the new partitions the controller places them.
//   - Every topic gets a row in the response. A name that appears twice gets one, with INVALID_REQUEST.
//   - Internal topics can't grow (INVALID_PARTITIONS), because their keys would move to other partitions.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleCreatePartitions(s *Server, r *request) {
	req := r.req.(*kmsg.CreatePartitionsRequest)
	resp := kmsg.NewPtrCreatePartitionsResponse()
	resp.Topics = []kmsg.CreatePartitionsResponseTopic{}
	command := controller.CreatePartitions{ValidateOnly: req.ValidateOnly}
	image := s.quorum.Image()
	for i := range req.Topics {
		if err := r.authorize(alterTopic, req.Topics[i].Topic); err != nil {
			resp.Topics = append(resp.Topics, createPartitionsAnswer(req.Topics[i].Topic, err))
			continue
		}
		if topic, ok := image.Topic(req.Topics[i].Topic); ok && !req.ValidateOnly {
			if err := r.change(int(req.Topics[i].Count)-len(topic.Partitions), 3); err != nil {
				resp.Topics = append(resp.Topics, createPartitionsAnswer(req.Topics[i].Topic, err))
				continue
			}
		}
		command.Topics = append(command.Topics, morePartitions(&req.Topics[i]))
	}
	if len(command.Topics) == 0 {
		r.reply(resp)
		return
	}
	answers, err := submit[[]controller.CreatePartitionsAnswer](s, command, req.TimeoutMillis)
	if err != nil {
		r.fail(err)
		return
	}
	for _, a := range answers {
		resp.Topics = append(resp.Topics, createPartitionsAnswer(a.Name, a.Err))
	}
	r.reply(resp)
}

func createPartitionsAnswer(topic string, err error) kmsg.CreatePartitionsResponseTopic {
	out := kmsg.NewCreatePartitionsResponseTopic()
	out.Topic, out.ErrorCode, out.ErrorMessage = topic, kafkaproto.Code(err), kafkaproto.Message(err)
	return out
}

func morePartitions(t *kmsg.CreatePartitionsRequestTopic) controller.CreatePartitionsTopic {
	out := controller.CreatePartitionsTopic{Name: t.Topic, Count: t.Count}
	if t.Assignment != nil {
		out.Assignments = make([][]int32, len(t.Assignment))
		for i := range t.Assignment {
			out.Assignments[i] = slices.Clone(t.Assignment[i].Replicas)
		}
	}
	return out
}

package broker

// CreatePartitions (key 37): adds partitions to existing topics (KIP-195)
//
// Versions: 0-3.
//
// Behaviour:
//   - The count is the new total. If the request has no assignments, the controller places the new partitions.
//   - Every topic gets a response entry. A duplicate name gets a single one, with INVALID_REQUEST.
//   - Internal topics get INVALID_PARTITIONS, because their keys would hash to different partitions.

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
			resp.Topics = append(resp.Topics, createPartitionsResult(req.Topics[i].Topic, err))
			continue
		}
		if topic, ok := image.Topic(req.Topics[i].Topic); ok && !req.ValidateOnly {
			if err := r.recordMutations(int(req.Topics[i].Count)-len(topic.Partitions), 3); err != nil {
				resp.Topics = append(resp.Topics, createPartitionsResult(req.Topics[i].Topic, err))
				continue
			}
		}
		command.Topics = append(command.Topics, morePartitions(&req.Topics[i]))
	}
	if len(command.Topics) == 0 {
		r.reply(resp)
		return
	}
	results, err := submit[[]controller.CreatePartitionsResult](s, command, req.TimeoutMillis)
	if err != nil {
		r.fail(err)
		return
	}
	for _, a := range results {
		resp.Topics = append(resp.Topics, createPartitionsResult(a.Name, a.Err))
	}
	r.reply(resp)
}

func createPartitionsResult(topic string, err error) kmsg.CreatePartitionsResponseTopic {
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

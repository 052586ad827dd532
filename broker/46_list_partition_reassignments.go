package broker

// ListPartitionReassignments (key 46): lists the reassignments in progress
//
// Versions: 0.
//
// Behaviour:
//   - A null topic list selects all topics. Unknown partitions and those without a reassignment are omitted.
//   - A replica that one reassignment added and a later one removed is listed only under the removing replicas.
//   - Moves between the log directories of one broker appear in DescribeLogDirs instead.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

func handleListPartitionReassignments(s *Server, r *request) {
	req := r.req.(*kmsg.ListPartitionReassignmentsRequest)
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	resp.Topics = []kmsg.ListPartitionReassignmentsResponseTopic{}
	image := s.quorum.Image()
	add := func(t *controller.Topic, requested func(int32) bool) {
		topic := kmsg.NewListPartitionReassignmentsResponseTopic()
		topic.Topic = t.Name
		for _, p := range t.Partitions {
			if p.Moving() && requested(int32(p.ID)) {
				topic.Partitions = append(topic.Partitions, movingPartition(p))
			}
		}
		if len(topic.Partitions) > 0 {
			resp.Topics = append(resp.Topics, topic)
		}
	}
	if req.Topics == nil {
		for t := range image.Topics() {
			add(t, func(int32) bool { return true })
		}
	}
	for _, requested := range req.Topics {
		if t, ok := image.Topic(requested.Topic); ok {
			add(t, func(p int32) bool { return slices.Contains(requested.Partitions, p) })
		}
	}
	r.reply(resp)
}

func movingPartition(p *controller.Partition) kmsg.ListPartitionReassignmentsResponseTopicPartition {
	out := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
	out.Partition, out.Replicas, out.RemovingReplicas = int32(p.ID), p.Replicas, append([]int32{}, p.Removing...)
	out.AddingReplicas = slices.DeleteFunc(append([]int32{}, p.Adding...), func(id int32) bool { return slices.Contains(p.Removing, id) })
	return out
}

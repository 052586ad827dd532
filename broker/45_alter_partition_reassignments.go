package broker

// AlterPartitionReassignments (key 45)
//
// Versions: 0-1. Version 1 says whether the number of replicas may change (KIP-860).
//
// Behaviour:
//   - A reassignment starts immediately and ends when the new replicas are in sync (controller/reassign.go). ListPartitionReassignments
//     lists it.
//   - An unchanged replica list succeeds as a no-op. kafka-reassign-partitions sends this request before it moves replicas between the
//     directories of a broker (AlterReplicaLogDirs), so such moves work.
//   - A null replica list cancels a reassignment, and any that it replaced, restoring the original replicas. Kafka keeps the replicas that
//     the first one added.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleAlterPartitionReassignments(s *Server, r *request) {
	req := r.req.(*kmsg.AlterPartitionAssignmentsRequest)
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	resp.Topics = []kmsg.AlterPartitionAssignmentsResponseTopic{}
	command := controller.AlterReassignments{KeepFactor: req.Version >= 1 && !req.AllowReplicationFactorChange}
	for i := range req.Topics {
		for _, p := range req.Topics[i].Partitions {
			command.Partitions = append(command.Partitions, controller.Reassignment{
				Topic: req.Topics[i].Topic, Partition: kafkaproto.PartitionID(p.Partition), Replicas: p.Replicas,
			})
		}
	}
	answers, err := submit[[]controller.ReassignmentAnswer](s, command, req.TimeoutMillis)
	if err == nil && len(answers) != len(command.Partitions) {
		err = kafkaproto.ErrUnknownServerError
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
		r.reply(resp)
		return
	}
	for i := range req.Topics {
		topic := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		topic.Topic = req.Topics[i].Topic
		for _, asked := range req.Topics[i].Partitions {
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = asked.Partition, kafkaproto.Code(answers[0].Err), kafkaproto.Message(answers[0].Err)
			topic.Partitions, answers = append(topic.Partitions, p), answers[1:]
		}
		resp.Topics = append(resp.Topics, topic)
	}
	r.reply(resp)
}

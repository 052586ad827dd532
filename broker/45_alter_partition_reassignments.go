package broker

// AlterPartitionReassignments (key 45): starts or cancels partition reassignments
//
// Versions: 0-1. From 1 on, the request specifies whether the replication factor may change (KIP-860).
//
// Behaviour:
//   - A reassignment starts immediately, and ends when the new replicas are in sync (controller/reassign.go).
//     ListPartitionReassignments shows it until then.
//   - An unchanged replica list succeeds as a no-op. kafka-reassign-partitions depends on this, because it sends such a
//     request before it moves replicas between log directories (AlterReplicaLogDirs).
//   - A null replica list cancels a reassignment and any that it replaced, and restores the original replicas. Kafka
//     instead keeps the replicas that the first reassignment added.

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
	results, err := submit[[]controller.ReassignmentResult](s, command, req.TimeoutMillis)
	if err == nil && len(results) != len(command.Partitions) {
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
		for _, requested := range req.Topics[i].Partitions {
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = requested.Partition, kafkaproto.Code(results[0].Err), kafkaproto.Message(results[0].Err)
			topic.Partitions, results = append(topic.Partitions, p), results[1:]
		}
		resp.Topics = append(resp.Topics, topic)
	}
	r.reply(resp)
}

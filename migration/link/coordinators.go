package link

import (
	"context"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// renumberCoordinators prepares a switchover by moving leaders of __consumer_offsets, so that no group's coordinator
// has the same broker ID in both clusters. librdkafka ignores a coordinator's new address if its ID is unchanged, and a
// member's session could expire before it notices the move (see broker/internal/standby).
func (s *source) renumberCoordinators(ctx context.Context) error {
	topic, ok := s.Quorum.Image().Topic(kafkaproto.OffsetsTopic)
	if !ok {
		return nil
	}
	m, err := s.metadata(ctx, []string{topic.Name})
	if err != nil || len(m.Topics) != 1 {
		return err
	}
	var moves controller.AlterReassignments
	elect := controller.ElectLeadersTopic{Name: topic.Name}
	for _, atSource := range m.Topics[0].Partitions {
		if atSource.Partition < 0 || int(atSource.Partition) >= len(topic.Partitions) {
			continue
		}
		p := topic.Partitions[atSource.Partition]
		if order := preferOtherLeader(p, atSource.Leader); order != nil {
			moves.Partitions = append(moves.Partitions, controller.Reassignment{Topic: topic.Name, Partition: p.ID, Replicas: order})
			elect.Partitions = append(elect.Partitions, p.ID)
		}
	}
	if len(moves.Partitions) == 0 {
		return nil
	}
	// Per-partition errors are ignored, because a partition that cannot be moved is no reason to cancel a switchover.
	if _, err := s.Quorum.Submit(ctx, moves); err != nil {
		return err
	}
	_, err = s.Quorum.Submit(ctx, controller.ElectLeaders{Topics: []controller.ElectLeadersTopic{elect}})
	return err
}

// preferOtherLeader returns a partition's replicas in an order that prefers an in-sync replica other than broker. It
// returns nil if broker is not the leader, the partition is being reassigned, or there is no such replica.
func preferOtherLeader(p *controller.Partition, broker int32) []int32 {
	next := slices.IndexFunc(p.Replicas, func(id int32) bool { return id != broker && slices.Contains(p.ISR, id) })
	if p.Leader != broker || p.Moving() || next < 0 {
		return nil
	}
	return slices.Concat(p.Replicas[next:], p.Replicas[:next])
}

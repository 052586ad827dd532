package link

import (
	"context"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// renumberCoordinators prepares a switch: no group is to have a coordinator with the id that it has at the source. librdkafka ignores the new address
// of a coordinator whose id is the same, and a member could lose its session before it learns better (broker/internal/standby).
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
	for _, there := range m.Topics[0].Partitions {
		if there.Partition < 0 || int(there.Partition) >= len(topic.Partitions) {
			continue
		}
		p := topic.Partitions[there.Partition]
		if order := ledByAnother(p, there.Leader); order != nil {
			moves.Partitions = append(moves.Partitions, controller.Reassignment{Topic: topic.Name, Partition: p.ID, Replicas: order})
			elect.Partitions = append(elect.Partitions, p.ID)
		}
	}
	if len(moves.Partitions) == 0 {
		return nil
	}
	// The responses for single partitions are not read: one that can't be moved is no reason to give up a switch.
	if _, err := s.Quorum.Submit(ctx, moves); err != nil {
		return err
	}
	_, err = s.Quorum.Submit(ctx, controller.ElectLeaders{Topics: []controller.ElectLeadersTopic{elect}})
	return err
}

// ledByAnother returns a partition's replicas in an order that prefers another leader than this broker; nil if it does not lead, or no other can.
func ledByAnother(p *controller.Partition, broker int32) []int32 {
	next := slices.IndexFunc(p.Replicas, func(id int32) bool { return id != broker && slices.Contains(p.ISR, id) })
	if p.Leader != broker || p.Moving() || next < 0 {
		return nil
	}
	return slices.Concat(p.Replicas[next:], p.Replicas[:next])
}

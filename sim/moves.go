package sim

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// movePartition has the controller move a partition to two or three nodes that chance chooses, or cancel its move. Many moves replace one that
// still goes on.
func (s *Sim) movePartition() {
	d := dice{s, streamMoves, 1}
	n := s.nodes[1+d.below(len(s.nodes)-1)]
	if n.process == nil {
		return
	}
	if d.percent(25) {
		s.drainLeaders(n, d)
		return
	}
	ids := s.check.all()
	id := ids[d.below(len(ids))]
	t, _ := s.quorum.image.TopicByID(id.Topic)
	move := controller.Reassignment{Topic: t.Name, Partition: id.Partition}
	if !t.Partitions[id.Partition].Moving() || d.percent(70) {
		for factor := 2 + d.below(2); len(move.Replicas) < factor; {
			if r := int32(1 + d.below(len(s.nodes)-1)); !slices.Contains(move.Replicas, r) {
				move.Replicas = append(move.Replicas, r)
			}
		}
	}
	s.note("fault", "%s moves to %v", s.name(id), move.Replicas)
	n.process.submit(controller.AlterReassignments{Partitions: []controller.Reassignment{move}}, func(v any, err error) {
		if answers, ok := v.([]controller.ReassignmentAnswer); ok && err == nil {
			err = answers[0].Err
		}
		s.note("fault", "the move of %s to %v: %v", s.name(id), move.Replicas, err)
	})
}

// drainLeaders has a node give up its leaderships, as before a restart, or take them back.
func (s *Sim) drainLeaders(n *node, d dice) {
	id := fmt.Sprint(n.id)
	c := controller.ChangeConfig{Kind: controller.BrokerConfig}
	if change := map[string]string{"broker.drain.leaders": id}; d.percent(60) {
		c.Append = change
	} else {
		c.Subtract = change
	}
	s.note("fault", "node %d is to lead nothing: %v", n.id, c.Append != nil)
	n.process.submit(controller.ChangeConfigs{Resources: []controller.ChangeConfig{c}}, func(_ any, err error) {
		s.note("fault", "node %d is to lead nothing: %v, %v", n.id, c.Append != nil, err)
	})
}

// leftOver names a node that has a log of the partition although no replica is there; empty if there is none.
func (s *Sim) leftOver(id kafkaproto.TopicPartition, p *controller.Partition) string {
	for _, n := range s.nodes[1:] {
		if _, has := n.process.engine.Log(id); has && !slices.Contains(p.Replicas, n.id) {
			return fmt.Sprintf("node %d has a log of %s, whose replicas are %v", n.id, s.name(id), p.Replicas)
		}
	}
	return ""
}

package sim

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// movePartition has the controller move a partition to two or more nodes that chance chooses, or cancel its move. Many moves replace one that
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
		maxFactor := 3
		if s.plan.policy == adaptive {
			maxFactor = s.plan.nodes
		}
		for factor := 2 + d.below(maxFactor-1); len(move.Replicas) < factor; {
			if r := int32(1 + d.below(len(s.nodes)-1)); !slices.Contains(move.Replicas, r) {
				move.Replicas = append(move.Replicas, r)
			}
		}
	}
	s.note("fault", "%s moves to %v", s.name(id), move.Replicas)
	n.process.submit(controller.AlterReassignments{Partitions: []controller.Reassignment{move}}, func(v any, err error) {
		if results, ok := v.([]controller.ReassignmentResult); ok && err == nil {
			err = results[0].Err
		}
		s.note("fault", "the move of %s to %v: %v", s.name(id), move.Replicas, err)
	})
}

const drainLeadersKey = "broker.drain.leaders"

// drainLeaders has a node give up its leaderships, as before a restart, or take them back.
func (s *Sim) drainLeaders(n *node, d dice) {
	drained := d.percent(60)
	s.note("fault", "node %d is to lead nothing: %v", n.id, drained)
	n.process.submit(listBroker(drainLeadersKey, n, drained), func(_ any, err error) {
		s.note("fault", "node %d is to lead nothing: %v, %v", n.id, drained, err)
	})
}

// listBroker returns the command that adds a node to a property of the cluster, or takes it out.
func listBroker(key string, n *node, listed bool) controller.Command {
	c := controller.ChangeConfig{Kind: controller.BrokerConfig}
	if change := map[string]string{key: fmt.Sprint(n.id)}; listed {
		c.Append = change
	} else {
		c.Subtract = change
	}
	return controller.ChangeConfigs{Resources: []controller.ChangeConfig{c}}
}

// moved checks the decisions that begin and end moves. While a move goes on, it takes no replica out of the ISR. When it ends, all new replicas are
// in sync, and it leaves min.insync.replicas of those that were. Faults and cancelled moves may leave fewer.
func (c *checks) moved(before *controller.Image, cmd controller.Command, events []controller.Event) {
	for _, e := range events {
		change, ok := e.(*controller.PartitionChanged)
		if !ok {
			continue
		}
		p := &change.Partition
		id := kafkaproto.TopicPartition{Topic: change.Topic, Partition: p.ID}
		old, _ := before.Partition(id)
		want, ok := inSyncWithoutMove(cmd, id, old)
		if !ok {
			continue
		}
		lags := func(r int32) bool { return slices.Contains(p.Replicas, r) && !slices.Contains(p.ISR, r) }
		if !p.Moving() {
			want = min(want, len(p.Replicas), c.part(id).rules.minISR)
		}
		if len(p.ISR) < want || !p.Moving() && slices.ContainsFunc(old.Adding, lags) {
			c.fail("%s: a move to %v leaves the ISR %v, which was %v", c.s.name(id), p.Targets(), p.ISR, old.ISR)
		}
	}
}

// inSyncWithoutMove returns how many replicas a command would leave in sync if nothing moved, and false for commands of faults and cancellations.
func inSyncWithoutMove(cmd controller.Command, id kafkaproto.TopicPartition, old *controller.Partition) (int, bool) {
	switch cmd := cmd.(type) {
	case controller.AlterReassignments:
		return len(old.ISR), cmd.Partitions[0].Replicas != nil
	case controller.AlterPartition:
		for _, row := range cmd.Partitions {
			if row.ID == id && row.PartitionEpoch == old.PartitionEpoch {
				return len(row.ISR), true
			}
		}
	}
	return 0, false
}

// leftOver names a node that has a log of the partition although no replica is there; empty if there is none.
func (s *Sim) leftOver(id kafkaproto.TopicPartition, p *controller.Partition) string {
	for _, n := range s.nodes[1:] {
		if n.absent {
			continue
		}
		if _, has := n.process.engineOf(id).Log(id); has && !slices.Contains(p.Replicas, n.id) {
			return fmt.Sprintf("node %d has a log of %s, whose replicas are %v", n.id, s.name(id), p.Replicas)
		}
	}
	return ""
}

package groups

import (
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// deleteGroup removes a group without members, with its offsets. Kafka: GroupCoordinatorShard.deleteGroups. The share coordinators of a share group are told
// first.
func (m *Machine) deleteGroup(t machine.Ticket, in DeleteGroup) {
	g := m.groups[in.Group]
	if err := mayDelete(g); err != nil {
		m.step.Answer(t, nil, err)
		return
	}
	sharers, ok := g.kind.(*share.Group)
	if !ok {
		m.writeDeletion(g)
		m.step.Answer(t, nil, nil)
		return
	}
	sharers.DeleteStates(&m.step, func(s *machine.Step, err error) {
		if err == nil {
			err = mayDelete(m.groups[in.Group])
		}
		if err == nil {
			m.writeDeletion(g)
		}
		s.Answer(t, nil, err)
	})
}

func mayDelete(g *group) error {
	if g == nil {
		return kafkaproto.ErrGroupIDNotFound
	}
	return g.kind.MayDelete()
}

// writeDeletion writes the tombstones of a group. Its offsets may be more than a batch holds; the group's own record goes last.
func (m *Machine) writeDeletion(g *group) {
	g.eachOffset(func(topic string, p kafkaproto.PartitionID, _ committed) bool {
		m.step.Record(offsetTombstone(g.id, topic, p))
		return true
	})
	for _, name := range m.pendingOffsets(g) {
		if _, ok := g.offset(name.topic, name.partition); !ok {
			m.step.Record(offsetTombstone(g.id, name.topic, name.partition))
		}
	}
	g.kind.Delete(&m.step)
	m.step.Result.Loose = true
}

package groups

import (
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// deleteGroup deletes an empty group and its offsets. Kafka: GroupCoordinatorShard.deleteGroups.
//
// For a share group, the share coordinators delete their state first. A member may join in the meantime, so the group
// is validated again before its tombstones are written.
func (m *Machine) deleteGroup(t machine.Ticket, in DeleteGroup) {
	g := m.groups[in.Group]
	if err := validateDelete(g); err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	shareGroup, ok := g.kind.(*share.Group)
	if !ok {
		m.writeDeletion(g)
		m.step.Reply(t, nil, nil)
		return
	}
	shareGroup.DeleteStates(&m.step, func(s *machine.Step, err error) {
		if err == nil {
			err = validateDelete(m.groups[in.Group])
		}
		if err == nil {
			m.writeDeletion(g)
		}
		s.Reply(t, nil, err)
	})
}

func validateDelete(g *group) error {
	if g == nil {
		return kafkaproto.ErrGroupIDNotFound
	}
	return g.kind.MayDelete()
}

// writeDeletion writes the tombstones of a group. They may not fit into one batch, so the group's own records come
// after the offsets: if a crash loses the last batches, the group still exists and can be deleted again.
func (m *Machine) writeDeletion(g *group) {
	g.eachOffset(func(topic string, p kafkaproto.PartitionID, _ committedOffset) bool {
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

package groups

import (
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file routes member requests by group type.

// classicMembers handles requests of the classic protocol. Both classic groups and consumer groups implement it.
type classicMembers interface {
	Join(*machine.Step, machine.Ticket, *classic.JoinGroup)
	Sync(*machine.Step, machine.Ticket, *classic.SyncGroup)
	Leave(*machine.Step, *classic.LeaveGroup) []classic.LeaveResult
}

// membersOf returns the handler for a group's classic requests. If there is none, it returns a nil *classic.Group,
// which responds with UNKNOWN_MEMBER_ID.
func (m *Machine) membersOf(id string) classicMembers {
	if g := m.groups[id]; g != nil {
		if members, ok := g.kind.(classicMembers); ok {
			return members
		}
	}
	return (*classic.Group)(nil)
}

// classicHeartbeat routes a Heartbeat to its group. It bypasses the classicMembers interface because it must not
// allocate.
func (m *Machine) classicHeartbeat(in *classic.Heartbeat) error {
	if g := m.groups[in.Group]; g != nil {
		if c, ok := g.kind.(*consumer.Group); ok {
			return c.Heartbeat(&m.step, in)
		}
	}
	return m.classicGroup(in.Group).Heartbeat(&m.step, in)
}

// classicGroup returns the classic group with the ID, or nil. A nil *classic.Group responds as a nonexistent group
// does.
func (m *Machine) classicGroup(id string) *classic.Group {
	if g := m.groups[id]; g != nil {
		c, _ := g.kind.(*classic.Group)
		return c
	}
	return nil
}

// joinGroup routes a JoinGroup to its group, and creates the group for its first member. An empty consumer or streams
// group is converted to a classic group.
func (m *Machine) joinGroup(t machine.Ticket, in *classic.JoinGroup) {
	g := m.groups[in.Group]
	if isShare(g) || g != nil && g.kind.Type() == streamsType && !g.kind.Unused() {
		m.step.Reply(t, classic.JoinGroupResponse{Err: kafkaproto.ErrInconsistentGroupProtocol, Generation: -1}, nil)
		return
	}
	if g != nil && !g.deleted && (g.kind.Type() == classicType || !g.kind.Unused()) {
		if err := m.o.Classic.Check(in); err != nil {
			m.step.Reply(t, classic.JoinGroupResponse{Err: err, Generation: -1, MemberID: in.MemberID}, nil)
			return
		}
		m.membersOf(in.Group).Join(&m.step, t, in)
		m.downgrade(g)
		return
	}
	k := classic.New(in.Group, &m.o.Classic)
	if !k.MayBegin(&m.step, t, in) {
		return
	}
	m.replaceKind(g, in.Group, k)
	k.JoinFirst(&m.step, t, in)
}

// leaveGroup routes a LeaveGroup to its group.
func (m *Machine) leaveGroup(t machine.Ticket, in *classic.LeaveGroup) {
	m.step.Reply(t, m.membersOf(in.Group).Leave(&m.step, in), nil)
	m.downgrade(m.groups[in.Group])
}

// consumerHeartbeat routes a ConsumerGroupHeartbeat to its group, and creates the group for its first member.
func (m *Machine) consumerHeartbeat(t machine.Ticket, in *consumer.Heartbeat) {
	if err := in.Check(m.consumer.Assignors); err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	g := m.groups[in.Group]
	if g != nil {
		if c, ok := g.kind.(*consumer.Group); ok {
			c.ConsumerHeartbeat(&m.step, t, in)
			if in.Epoch < 0 {
				m.downgrade(g)
			}
			return
		}
	}
	c, err := m.createConsumerGroup(g, in)
	if err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	c.ConsumerHeartbeat(&m.step, t, in)
}

// createConsumerGroup creates or upgrades to a consumer group for a joining member. g is the existing group of another
// type with the same ID, or nil.
func (m *Machine) createConsumerGroup(g *group, in *consumer.Heartbeat) (*consumer.Group, error) {
	switch {
	case in.Epoch < 0 && (g == nil || g.deleted):
		return nil, kafkaproto.ErrGroupIDNotFound.With("Group %s not found.", in.Group)
	case in.Epoch != 0 && (g == nil || g.deleted):
		return nil, kafkaproto.ErrGroupIDNotFound.With("Consumer group %s not found.", in.Group)
	case in.Epoch != 0, !isVacant(g) && g.kind.Type() != classicType:
		return nil, kafkaproto.ErrGroupIDNotFound.With("Group %s is not a consumer group.", in.Group)
	case !isVacant(g):
		return m.upgrade(g, in)
	}
	c := consumer.New(in.Group, &m.consumer)
	if err := c.MayJoin(in); err != nil {
		return nil, err
	}
	m.replaceKind(g, in.Group, c)
	return c, nil
}

// isVacant reports whether a new consumer or streams group may use g's ID: g does not exist, or is an empty classic
// group.
func isVacant(g *group) bool {
	return g == nil || g.deleted || g.kind.Type() == classicType && g.kind.MayDelete() == nil
}

// replaceKind installs k as the group with the ID. g is the empty group that has the ID now, or nil. Its own records
// are deleted, but its offsets are kept.
func (m *Machine) replaceKind(g *group, id string, k kind) {
	if g == nil {
		g = m.addSimpleGroup(id)
	} else if !g.deleted {
		g.kind.Delete(&m.step)
	}
	g.kind, g.deleted = k, false
}

// describe responds with the description of a group of type K. name is the type's name in error messages.
func describe[K interface{ Describe() D }, D any](m *Machine, t machine.Ticket, id, name string) {
	g := m.groups[id]
	if g == nil || g.deleted {
		m.step.Reply(t, nil, kafkaproto.ErrGroupIDNotFound.With("Group %s not found.", id))
		return
	}
	k, ok := g.kind.(K)
	if !ok {
		m.step.Reply(t, nil, kafkaproto.ErrGroupIDNotFound.With("Group %s is not a %s group.", id, name))
		return
	}
	m.step.Reply(t, k.Describe(), nil)
}

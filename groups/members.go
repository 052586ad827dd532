package groups

import (
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Routing of member requests by group type.

// classicMembers is what members of the classic protocol ask of their group.
type classicMembers interface {
	Join(*machine.Step, machine.Ticket, *classic.JoinGroup)
	Sync(*machine.Step, machine.Ticket, *classic.SyncGroup)
	Leave(*machine.Step, *classic.LeaveGroup) []classic.LeaveAnswer
}

// membersOf finds the group of classic members. Where there is none a nil classic.Group answers.
func (m *Machine) membersOf(id string) classicMembers {
	if g := m.groups[id]; g != nil {
		if members, ok := g.kind.(classicMembers); ok {
			return members
		}
	}
	return (*classic.Group)(nil)
}

// classicHeartbeat gives the request to its group. It does not go through classicMembers, because it must not allocate.
func (m *Machine) classicHeartbeat(in *classic.Heartbeat) error {
	if g := m.groups[in.Group]; g != nil {
		if c, ok := g.kind.(*consumer.Group); ok {
			return c.Heartbeat(&m.step, in)
		}
	}
	return m.classicGroup(in.Group).Heartbeat(&m.step, in)
}

// classicGroup finds a classic group; nil if there is none, which classic.Group answers for.
func (m *Machine) classicGroup(id string) *classic.Group {
	if g := m.groups[id]; g != nil {
		c, _ := g.kind.(*classic.Group)
		return c
	}
	return nil
}

// joinGroup gives the request to its group, which the first member makes. An empty group of another kind becomes a classic one.
func (m *Machine) joinGroup(t machine.Ticket, in *classic.JoinGroup) {
	g := m.groups[in.Group]
	if isShare(g) || g != nil && g.kind.Type() == streamsType && !g.kind.Unused() {
		m.step.Answer(t, classic.JoinGroupAnswer{Err: kafkaproto.ErrInconsistentGroupProtocol, Generation: -1}, nil)
		return
	}
	if g != nil && !g.deleted && (g.kind.Type() == classicType || !g.kind.Unused()) {
		if err := m.o.Classic.Check(in); err != nil {
			m.step.Answer(t, classic.JoinGroupAnswer{Err: err, Generation: -1, MemberID: in.MemberID}, nil)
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

// leaveGroup gives the request to its group.
func (m *Machine) leaveGroup(t machine.Ticket, in *classic.LeaveGroup) {
	m.step.Answer(t, m.membersOf(in.Group).Leave(&m.step, in), nil)
	m.downgrade(m.groups[in.Group])
}

// heartbeat gives the request to its consumer group, which the first member makes.
func (m *Machine) heartbeat(t machine.Ticket, in *consumer.Heartbeat) {
	if err := in.Check(m.consumer.Assignors); err != nil {
		m.step.Answer(t, nil, err)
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
	c, err := m.beginConsumers(g, in)
	if err != nil {
		m.step.Answer(t, nil, err)
		return
	}
	c.ConsumerHeartbeat(&m.step, t, in)
}

// beginConsumers makes a consumer group for a member that joins. g is the classic group of that name, if there is one.
func (m *Machine) beginConsumers(g *group, in *consumer.Heartbeat) (*consumer.Group, error) {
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

// isVacant tells whether a consumer or streams group may begin under an id: there is none, or a classic one without members.
func isVacant(g *group) bool {
	return g == nil || g.deleted || g.kind.Type() == classicType && g.kind.MayDelete() == nil
}

// replaceKind gives an id another kind of group. g is the one without members that has it now; nil if there is none.
func (m *Machine) replaceKind(g *group, id string, k kind) {
	if g == nil {
		g = m.makeGroup(id)
	} else if !g.deleted {
		g.kind.Delete(&m.step)
	}
	g.kind, g.deleted = k, false
}

// describe answers what a group is like. name is that of its kind.
func describe[K interface{ Describe() D }, D any](m *Machine, t machine.Ticket, id, name string) {
	g := m.groups[id]
	if g == nil || g.deleted {
		m.step.Answer(t, nil, kafkaproto.ErrGroupIDNotFound.With("Group %s not found.", id))
		return
	}
	k, ok := g.kind.(K)
	if !ok {
		m.step.Answer(t, nil, kafkaproto.ErrGroupIDNotFound.With("Group %s is not a %s group.", id, name))
		return
	}
	m.step.Answer(t, k.Describe(), nil)
}

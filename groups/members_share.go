package groups

import (
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file routes share group requests. Other group types are never converted to share groups, even when empty.

func isShare(g *group) bool { return g != nil && !g.deleted && g.kind.Type() == shareType }

// shareGroup returns the share group with the ID, or GROUP_ID_NOT_FOUND.
func (m *Machine) shareGroup(id string) (*share.Group, error) {
	g := m.groups[id]
	switch {
	case g == nil || g.deleted:
		return nil, kafkaproto.ErrGroupIDNotFound.With("Share group %s not found.", id)
	case !isShare(g):
		return nil, kafkaproto.ErrGroupIDNotFound.With("Group %s is not a share group.", id)
	}
	return g.kind.(*share.Group), nil
}

// addShareGroup adds a newly created share group to the machine.
func (m *Machine) addShareGroup(id string, k *share.Group) {
	g := m.groups[id]
	if g == nil {
		g = m.addSimpleGroup(id)
	}
	g.kind, g.deleted = k, false
}

// shareHeartbeat routes a ShareGroupHeartbeat to its group, and creates the group for its first member.
func (m *Machine) shareHeartbeat(t machine.Ticket, in *share.Heartbeat) {
	if err := in.Check(); err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	g, err := m.shareGroup(in.Group)
	if existing := m.groups[in.Group]; err != nil && in.Epoch == 0 && (existing == nil || existing.deleted) {
		g = share.New(in.Group, &m.share)
		if err = g.MayJoin(in); err == nil {
			m.addShareGroup(in.Group, g)
		}
	}
	if err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	g.ShareHeartbeat(&m.step, t, in)
}

// stepShareAdmin handles the administrative requests that only apply to share groups.
func (m *Machine) stepShareAdmin(t machine.Ticket, input any) {
	switch in := input.(type) {
	case share.DescribeGroup:
		g, err := m.shareGroup(in.Group)
		if err != nil {
			m.step.Reply(t, nil, err)
			return
		}
		m.step.Reply(t, g.Describe(), nil)
	case share.ListPartitions:
		if g, err := m.shareGroup(in.Group); err == nil {
			m.step.Reply(t, g.Partitions(), nil)
			return
		}
		m.step.Reply(t, []share.NamedPartitions{}, nil)
	case share.AlterOffsets:
		g, err := m.shareGroup(in.Group)
		if existing := m.groups[in.Group]; existing == nil || existing.deleted {
			g, err = share.New(in.Group, &m.share), nil
		}
		if err == nil && in.IsCopy && g.HasHadMembers() {
			err = ErrCommittedLocally
		}
		if err != nil {
			m.step.Reply(t, nil, err)
			return
		}
		if g.AlterOffsets(&m.step, t, &in); g.Begins() {
			m.addShareGroup(in.Group, g)
		}
	case share.DeleteOffsets:
		g, err := m.shareGroup(in.Group)
		if err != nil {
			m.step.Reply(t, nil, err)
			return
		}
		g.DeleteOffsets(&m.step, t, &in)
	}
}

// handleOutcome passes the result of a request to a share coordinator back to the group that sent it.
func (m *Machine) handleOutcome(o machine.Outcome) {
	if message, ok := o.Send.Message.(share.StateChange); ok {
		message.Returned(&m.step, o.Err)
	}
}

package groups

import (
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Share group requests. Other group types are never converted to share groups, even when empty.

func isShare(g *group) bool { return g != nil && !g.deleted && g.kind.Type() == shareType }

// shareGroup finds a share group.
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

// addShareGroup adds a group that has just begun.
func (m *Machine) addShareGroup(id string, k *share.Group) {
	g := m.groups[id]
	if g == nil {
		g = m.makeGroup(id)
	}
	g.kind, g.deleted = k, false
}

// shareHeartbeat gives the request to its group, which the first member makes.
func (m *Machine) shareHeartbeat(t machine.Ticket, in *share.Heartbeat) {
	if err := in.Check(); err != nil {
		m.step.Answer(t, nil, err)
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
		m.step.Answer(t, nil, err)
		return
	}
	g.ShareHeartbeat(&m.step, t, in)
}

// administerShare is administer for what is asked of share groups alone.
func (m *Machine) administerShare(t machine.Ticket, input any) {
	switch in := input.(type) {
	case share.DescribeGroup:
		g, err := m.shareGroup(in.Group)
		if err != nil {
			m.step.Answer(t, nil, err)
			return
		}
		m.step.Answer(t, g.Describe(), nil)
	case share.ListPartitions:
		if g, err := m.shareGroup(in.Group); err == nil {
			m.step.Answer(t, g.Partitions(), nil)
			return
		}
		m.step.Answer(t, []share.NamedPartitions{}, nil)
	case share.AlterOffsets:
		g, err := m.shareGroup(in.Group)
		if existing := m.groups[in.Group]; existing == nil || existing.deleted {
			g, err = share.New(in.Group, &m.share), nil
		}
		if err != nil {
			m.step.Answer(t, nil, err)
			return
		}
		if g.AlterOffsets(&m.step, t, &in); g.Begins() {
			m.addShareGroup(in.Group, g)
		}
	case share.DeleteOffsets:
		g, err := m.shareGroup(in.Group)
		if err != nil {
			m.step.Answer(t, nil, err)
			return
		}
		g.DeleteOffsets(&m.step, t, &in)
	}
}

// outcome gives the outcome of a message to the group that has sent it.
func (m *Machine) outcome(o machine.Outcome) {
	if message, ok := o.Send.Message.(share.StateChange); ok {
		message.Returned(&m.step, o.Err)
	}
}

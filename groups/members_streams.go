package groups

import (
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file routes streams group requests. An empty classic group can be converted to a streams group, and vice versa.

// streamsGroup returns the streams group with the ID, or GROUP_ID_NOT_FOUND.
func (m *Machine) streamsGroup(id string) (*streams.Group, error) {
	g := m.groups[id]
	if g == nil || g.deleted {
		return nil, kafkaproto.ErrGroupIDNotFound.With("Streams group %s not found.", id)
	}
	if k, ok := g.kind.(*streams.Group); ok {
		return k, nil
	}
	return nil, kafkaproto.ErrGroupIDNotFound.With("Group %s is not a streams group.", id)
}

// streamsHeartbeat routes a StreamsGroupHeartbeat to its group, and creates the group for its first member.
func (m *Machine) streamsHeartbeat(t machine.Ticket, in *streams.Heartbeat) {
	if err := in.Check(); err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	k, err := m.streamsGroup(in.Group)
	if g := m.groups[in.Group]; err != nil && in.Epoch == 0 && isVacant(g) {
		k = streams.New(in.Group, &m.streams)
		if err = k.MayJoin(in); err == nil {
			m.replaceKind(g, in.Group, k)
		}
	}
	if g := m.groups[in.Group]; in.Epoch < 0 && (g == nil || g.deleted) {
		err = kafkaproto.ErrGroupIDNotFound.With("Group %s not found.", in.Group)
	}
	if err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	k.StreamsHeartbeat(&m.step, t, in)
}

package groups

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// LimitOffsets lowers each committed offset of a group that exceeds the corresponding entry of Ends, even if the group
// has members. It is used when a log ends below the committed offset, as the mirror of a lost cluster may. The response
// is the same as for OffsetCommit, and lists the offsets that were lowered.
type LimitOffsets struct {
	Group string
	Ends  []CommitOffset
}

func (in *LimitOffsets) apply(m *Machine, t machine.Ticket) {
	var lowered []CommitOffset
	if g := m.groups[in.Group]; g != nil {
		for _, end := range in.Ends {
			if c, ok := g.offset(end.Topic, end.Partition); ok && c.offset > end.Offset {
				end.LeaderEpoch, end.Metadata = kafkaproto.NoLeaderEpoch, &c.metadata
				lowered = append(lowered, end)
			}
		}
	}
	m.writeOffsets(t, in.Group, lowered, kafkaproto.NoTimestamp, nil)
}

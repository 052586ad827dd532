package groups

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// LimitOffsets lowers the offsets of a group that are above these, whether it has members or not. It is for logs that end below what was
// committed, as the copy of a lost cluster may. Answered like OffsetCommit, for the offsets that it has lowered.
type LimitOffsets struct {
	Group string
	Ends  []CommitOffset
}

func (in *LimitOffsets) decide(m *Machine, t machine.Ticket) {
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

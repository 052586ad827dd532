package classic

import (
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Heartbeat extends a member's session. During the join phase it returns REBALANCE_IN_PROGRESS, which is how members
// learn that they must rejoin. Kafka: GroupMetadataManager.classicGroupHeartbeat.
func (g *Group) Heartbeat(s *machine.Step, in *Heartbeat) error {
	if g == nil {
		return kafkaproto.ErrUnknownMemberID
	}
	mb, err := g.validate(in.MemberID, in.InstanceID)
	if err != nil {
		return err
	}
	if in.Generation != g.generation {
		return kafkaproto.ErrIllegalGeneration
	}
	g.newSession(s, mb)
	if g.state == preparingRebalance {
		return kafkaproto.ErrRebalanceInProgress
	}
	return nil
}

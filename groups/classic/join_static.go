package classic

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// replaceStatic handles a static member that rejoins without its member ID, typically after a restart (KIP-345). It
// gets a new member ID, and replaces the member with the same instance ID. Requests with the old ID then fail with
// FENCED_INSTANCE_ID. A stable group does not rebalance unless its selected protocol changes, or its assignment is
// outdated. Kafka: GroupMetadataManager.updateStaticMemberThenRebalanceOrCompleteJoin.
func (g *Group) replaceStatic(s *machine.Step, t machine.Ticket, in *JoinGroup) {
	oldLeader := g.leader
	old := g.static[*in.InstanceID]
	if g.state == stable && !g.replacementFits(s, old, in) {
		rejectJoin(s, t, "", kafkaproto.ErrUnknownServerError)
		return
	}
	mb := old.successor(in.NewMemberID)
	g.noteDeparture(s, old, diagnosis.Replaced, "")
	g.respondToJoin(s, old, joinError(old.id, kafkaproto.ErrFencedInstanceID))
	old.respondToSync(s, SyncGroupResponse{Err: kafkaproto.ErrFencedInstanceID})
	old.session.Stop(s)
	g.replace(old, mb)
	g.updateMember(s, t, mb, in)
	g.newSession(s, mb)
	reason := rebalanceReason{member: mb.id, text: "static member rejoined with a new member id", client: in.Reason}
	switch {
	case g.state == completingRebalance:
		g.prepareRebalance(s, reason) // the leader may be computing an assignment for the old ID
	case g.state == stable && g.protocol != nil && g.chooseProtocol() == *g.protocol && !g.isAssignmentOutdated(old, mb):
		g.keepGeneration(s, mb, oldLeader, in.CanSkipAssignment)
	default:
		g.rebalanceOrCompleteJoin(s, reason)
	}
}

// isAssignmentOutdated reports whether partitions would stay unread if mb took over the assignment of old.
func (g *Group) isAssignmentOutdated(old, mb *member) bool {
	if !g.isConsumer() {
		return false
	}
	before, after := map[string]struct{}{}, map[string]struct{}{}
	if !addSubscription(before, old.metadata(g.protocol)) || !addSubscription(after, mb.metadata(g.protocol)) {
		return false
	}
	return !maps.Equal(before, after) || g.isHandingOver(old) // the first is KAFKA-12759
}

// isHandingOver reports whether a member has joined with a partition that the assignment gives to nobody. In the
// cooperative protocol, that member must join again to release the partition, and its successor does not know that.
func (g *Group) isHandingOver(mb *member) bool {
	subscription := kmsg.NewConsumerMemberMetadata()
	if subscription.ReadFrom(mb.metadata(g.protocol)) != nil {
		return false
	}
	type topicPartition struct {
		topic     string
		partition int32
	}
	unassigned := map[topicPartition]bool{}
	for _, t := range subscription.OwnedPartitions {
		for _, p := range t.Partitions {
			unassigned[topicPartition{t.Topic, p}] = true
		}
	}
	// The member itself is first, because it usually keeps all its partitions.
	for _, owner := range append([]*member{mb}, g.order...) {
		if len(unassigned) == 0 {
			break
		}
		assignment := kmsg.NewConsumerMemberAssignment()
		_ = assignment.ReadFrom(owner.assignment) // it may be empty
		for _, t := range assignment.Topics {
			for _, p := range t.Partitions {
				delete(unassigned, topicPartition{t.Topic, p})
			}
		}
	}
	return len(unassigned) > 0
}

// replacementFits reports whether the group's record still fits into a batch if the request's member ID and
// subscription replace those of old. Kafka only detects this when it writes the record, and then reverts the change.
func (g *Group) replacementFits(s *machine.Step, old *member, in *JoinGroup) bool {
	r := g.Record()
	size := len(r.Key) + len(r.Value) + len(in.NewMemberID) - len(old.id) - len(old.metadata(g.protocol))
	for _, p := range in.Protocols {
		if g.protocol != nil && p.Name == *g.protocol {
			size += len(p.Metadata)
			break
		}
	}
	return size <= s.BatchBytes
}

// keepGeneration persists the static member's new ID, and responds to it without a rebalance.
//
// If the member is the leader, it must not compute a new assignment, which a stable group would ignore. It receives the
// member list with SkipAssignment (KIP-814). Older clients receive the leader's previous member ID instead, so that
// they act as followers.
func (g *Group) keepGeneration(s *machine.Step, mb *member, oldLeader string, canSkip bool) {
	g.readSubscriptions()
	s.Record(g.Record())
	resp := g.joinResponse(mb)
	resp.SkipAssignment = canSkip && g.isLeader(mb.id)
	if !canSkip {
		resp.Leader, resp.Members = oldLeader, nil
	}
	g.respondToJoin(s, mb, resp)
}

package classic

import (
	"bytes"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Sync responds with the member's assignment. During the sync phase, the response is delayed until the leader has sent
// the assignments. Kafka: GroupMetadataManager.classicGroupSync.
func (g *Group) Sync(s *machine.Step, t machine.Ticket, in *SyncGroup) {
	mb, err := g.validateSync(in)
	if err == nil && g.state == preparingRebalance {
		err = kafkaproto.ErrRebalanceInProgress
	}
	if err != nil {
		s.Reply(t, SyncGroupResponse{Err: err}, nil)
		return
	}
	g.clearPendingSync(mb)
	if g.pendingSyncs == 0 {
		g.clearSyncTimer(s)
	}
	if g.state == stable {
		s.Reply(t, g.syncResponse(mb.assignment), nil)
		return
	}
	mb.delaySync(s, t)
	if g.isLeader(mb.id) {
		g.assign(s, in.Assignments)
	}
}

func (g *Group) validateSync(in *SyncGroup) (*member, error) {
	if g == nil || g.state == empty {
		return nil, kafkaproto.ErrUnknownMemberID
	}
	mb, err := g.validate(in.MemberID, in.InstanceID)
	switch {
	case err != nil:
		return nil, err
	case in.Generation != g.generation:
		return nil, kafkaproto.ErrIllegalGeneration
	case differ(in.ProtocolType, g.protocolTypeOrNil()), differ(in.Protocol, g.protocol):
		return nil, kafkaproto.ErrInconsistentGroupProtocol
	}
	return mb, nil
}

// differ reports whether the request's value and the group's are both set and unequal.
func differ(claimed, actual *string) bool {
	return claimed != nil && actual != nil && *claimed != *actual
}

// assign writes the leader's assignments to the log, and responds to all waiting SyncGroup requests. Replay of that
// record makes the group Stable, and stores the assignments for members that send SyncGroup later.
func (g *Group) assign(s *machine.Step, as []Assignment) {
	byMember := make(map[string][]byte, len(as))
	for _, a := range as {
		byMember[a.MemberID] = a.Data
	}
	assignmentOf := func(mb *member) []byte { return byMember[mb.id] }
	r := g.recordWith(assignmentOf)
	if len(r.Key)+len(r.Value) > s.BatchBytes {
		// The record does not fit into a batch. Kafka reacts in the same way when its write fails.
		g.rejectSyncs(s, kafkaproto.ErrUnknownServerError)
		g.prepareRebalance(s, rebalanceReason{member: g.leader, text: "the assignments are too large for the log"})
		return
	}
	s.Record(r)
	for _, mb := range g.order {
		if mb.sync.waiting {
			mb.respondToSync(s, g.syncResponse(bytes.Clone(assignmentOf(mb))))
			g.newSession(s, mb) // the previous session may have expired while the request waited
		}
	}
}

// syncResponse returns the SyncGroup response for an assignment.
func (g *membership) syncResponse(data []byte) SyncGroupResponse {
	return SyncGroupResponse{ProtocolType: g.protocolTypeOrNil(), Protocol: g.protocol, Assignment: data}
}

// rejectSyncs clears all assignments, and fails all waiting SyncGroup requests with err.
func (g *Group) rejectSyncs(s *machine.Step, err error) {
	for _, mb := range g.order {
		mb.assignment = nil
		if mb.sync.waiting {
			mb.respondToSync(s, SyncGroupResponse{Err: err})
			g.newSession(s, mb)
		}
	}
}

// delaySync defers the response until the leader has sent the assignments.
func (mb *member) delaySync(s *machine.Step, t machine.Ticket) {
	mb.respondToSync(s, SyncGroupResponse{Err: kafkaproto.ErrRebalanceInProgress}) // fail an earlier request that the client abandoned
	mb.sync = delayedRequest{requestID: t, waiting: true}
}

// respondToSync completes the member's waiting SyncGroup, if there is one.
func (mb *member) respondToSync(s *machine.Step, resp SyncGroupResponse) {
	if mb.sync.waiting {
		s.Reply(mb.sync.requestID, resp, nil)
		mb.sync = delayedRequest{}
	}
}

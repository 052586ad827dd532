package partition

import (
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// isrState is the state with which a leader manages its ISR. It exists only if the partition has other replicas.
// Partition.mu guards it and its methods. replication.ISR has the rules and their reasons. An ISR change takes these steps:
//
//  1. A follower's fetch (updateFollowerState) or the periodic check (checkISR) finds that a replica should join or
//     leave.
//  2. proposeNow marks the proposal as in flight. From then on, the high watermark waits for both the old and the
//     proposed ISR.
//  3. The proposalSender sends it to the controller in an AlterPartition command.
//  4. The response (handleProposalResult) or the new metadata (applyDecision), whichever arrives first, makes it the
//     known ISR. After a shrink, the high watermark may then advance and complete waiting appends.
type isrState struct {
	p        *Partition
	isr      replication.ISR
	replicas []int32
	queued   bool // the proposal in flight is in the proposalSender's queue

	protectors *protectorChange // the latest one, or nil (adaptive.go)
	activity   activity

	sessions       followerSessions
	lacksAuthority bool // the leader lacked authority at the last check (authority.go)
}

func decidedOf(p *controller.Partition) replication.Decided {
	return replication.Decided{
		Assignment:     replication.Assignment{Epoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, History: p.ISRHistory()},
		PartitionEpoch: p.PartitionEpoch,
		Protectors:     p.Protectors,
	}
}

// startISR starts tracking the other replicas, if there are any. p.mu is held.
func (p *Partition) startISR(d replication.Decided) {
	if p.manager.quorum == nil || len(d.Replicas) < 2 {
		p.isrState = nil
		return
	}
	p.isrState = &isrState{p: p, isr: replication.NewISR(p.manager.nodeID, d, p.manager.runningTime()), replicas: d.Replicas}
}

// applyDecision applies the controller's decision on the replicas and the ISR within the leader epoch, and reports
// whether the high watermark advanced. It ignores a decision that is not newer than the known one. p.mu is held.
func (p *Partition) applyDecision(d replication.Decided) bool {
	if p.isrState == nil {
		p.startISR(d)
		return p.leader.Assign(d.Assignment)
	}
	if !p.isrState.isr.Decide(d, p.manager.runningTime()) {
		return false
	}
	p.isrState.replicas = d.Replicas
	return p.isrState.applyISR()
}

// applyISR passes the ISR to p.leader, and reports whether the high watermark advanced. Assign must precede CountToo.
// Otherwise a replica that has just joined the ISR would not count for the high watermark between the two calls.
func (s *isrState) applyISR() bool {
	p := s.p
	highChanged := p.leader.Assign(s.isr.Assignment())
	return p.leader.CountToo(s.isr.CountedToo(s.view(p.manager.runningTime()))) || highChanged
}

// view returns the inputs for ISR decisions. now is Manager.runningTime, like all times of replication.ISR.
func (s *isrState) view(now time.Time) replication.View {
	p := s.p
	rules := p.topic.Load().rules
	return replication.View{
		Now: now, Lag: p.manager.replica.lag, LeaderEnd: p.writtenEnd, EpochStart: p.leader.EpochStart(),
		High: p.leader.HighWatermark(), Durable: rules.Durable, Peers: p.manager.peersOf(s.replicas),
		MinInSync: p.leader.MinInSync(), Slow: p.manager.slowReplicasOf(p.id),
	}
}

// peersOf returns the broker epoch and the state of the given brokers, according to the metadata.
func (m *Manager) peersOf(ids []int32) []replication.Peer {
	image := m.image.Load()
	peers := make([]replication.Peer, 0, len(ids))
	for _, id := range ids {
		if b, ok := image.Broker(id); ok {
			peers = append(peers, replication.Peer{ID: id, Epoch: b.Epoch, Active: b.Active()})
		}
	}
	return peers
}

// canChange reports whether a fetch can change which replicas count for the high watermark. That is the case if a
// replica is outside the ISR, or a proposal is in flight. With a full ISR, fetches skip all ISR work, and only checkISR
// finds lagging members.
func (s *isrState) canChange() bool {
	return len(s.isr.Members()) < len(s.replicas) || s.isr.Pending() != nil
}

// updateFollowerState records the positions in a follower's fetch, and reports whether the follower is in the ISR. It
// corresponds to Kafka's Partition.updateFollowerFetchState. It may advance the high watermark, which completes
// acks=all appends, and it may propose an ISR change.
//
// epoch is the leader epoch in which Read checked the fetch for divergence. p.mu was released since, so the positions
// count only if this node still leads in that epoch. In a later one, the same offsets may hold different records.
func (p *Partition) updateFollowerState(r *ReadRequest, epoch kafkaproto.LeaderEpoch, res *ReadResult) (member bool) {
	positions := r.positions()
	p.mu.Lock()
	highChanged := false
	if p.unavailable == nil && p.leader.Epoch() == epoch {
		p.leader.SetTime(p.manager.now)
		s := p.isrState
		if s != nil {
			highChanged, res.Err = s.recordFetch(r.ReplicaID, r.BrokerEpoch, positions)
		}
		if res.Err == nil {
			highChanged = p.leader.ReportPositions(r.ReplicaID, positions) || highChanged
			// A new log start offset wakes the same waiters, because DeleteRecords waits for the low watermark.
			highChanged = p.leader.ReportStart(r.ReplicaID, r.FollowerStart) || highChanged
			p.leader.ReportOffer(r.ReplicaID, r.Offer)
			if s != nil {
				highChanged = s.maybePropose() || highChanged
				s.maybeProposeProtectors()
				s.sessions.set(r.ReplicaID, r.Session)
				member = slices.Contains(s.isr.Members(), r.ReplicaID)
			}
		}
	}
	res.HighWatermark = p.leader.HighWatermark()
	res.SyncRequired = r.Report.Relaxed && p.leader.Durable()
	p.unlockAndNotify(highChanged)
	return member
}

// recordFetch passes a fetch to replication.ISR, updates the replicas that count for the high watermark, and reports
// whether it advanced. After an error, the caller must ignore the fetch's positions.
func (s *isrState) recordFetch(id int32, brokerEpoch int64, positions kafkaproto.Positions) (highChanged bool, err error) {
	p := s.p
	now := p.manager.runningTime()
	if brokerEpoch <= 0 {
		brokerEpoch = replication.AnyBrokerEpoch
	}
	newRegistration, err := s.isr.RecordFetch(now, id, brokerEpoch, positions, p.writtenEnd)
	if err != nil {
		return false, err
	}
	if newRegistration {
		p.leader.Forget(id)
	}
	if s.canChange() {
		highChanged = p.leader.CountToo(s.isr.CountedToo(s.view(now)))
	}
	return highChanged, nil
}

// maybePropose proposes an ISR change if one is due after a fetch, and reports whether the high watermark advanced.
func (s *isrState) maybePropose() bool {
	return s.canChange() && s.isr.Pending() == nil && s.proposeNow(s.p.manager.runningTime())
}

// proposeNow queues a proposal if the ISR should change, and reports whether the high watermark advanced. It leaves the
// leader's ISR unchanged, because only the controller's decision may remove a member.
func (s *isrState) proposeNow(now time.Time) bool {
	p := s.p
	if p.leader.Held() {
		return false
	}
	v := s.view(now)
	if _, due := s.isr.Propose(v); !due {
		return false
	}
	if planted.Is(planted.ShrinksAlone) {
		p.leader.Assign(replication.Assignment{Epoch: p.leader.Epoch(), Replicas: s.replicas, ISR: memberIDs(s.isr.Pending().ISR)})
	}
	highChanged := p.leader.CountToo(s.isr.CountedToo(v))
	s.enqueueProposal()
	return highChanged
}

func (s *isrState) enqueueProposal() {
	if !s.queued {
		s.queued = true
		s.p.manager.proposals.add(s.p)
	}
}

// checkISR proposes the removal of followers that are out of sync, like Kafka's Partition.maybeShrinkIsr. It also stops
// waiting for replicas that were about to join but have fallen behind. A timer calls it, because a follower that has
// stopped sends no fetch that could trigger it.
func (p *Partition) checkISR(now time.Time) {
	p.mu.Lock()
	s := p.isrState
	if p.unavailable != nil || s == nil {
		p.mu.Unlock()
		return
	}
	highChanged := p.leader.CountToo(s.isr.CountedToo(s.view(now)))
	highChanged = s.proposeNow(now) || highChanged
	s.maybeProposeProtectors()
	p.unlockAndNotify(highChanged)
}

// takeProposal returns the proposal to send, or false if there no longer is one.
func (p *Partition) takeProposal() (replication.Proposal, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unavailable != nil || p.isrState == nil {
		return replication.Proposal{}, false
	}
	p.isrState.queued = false
	pending := p.isrState.isr.Pending()
	if pending == nil {
		return replication.Proposal{}, false
	}
	return *pending, true
}

// handleProposalResult handles the controller's response to a proposal. It ignores the response if this node no longer
// leads in the proposal's epoch.
func (p *Partition) handleProposalResult(proposal replication.Proposal, d replication.Decided, err error) {
	p.manager.proposals.counters.count(&proposal, err)
	p.mu.Lock()
	if p.unavailable != nil || p.isrState == nil || p.leader.Epoch() != proposal.LeaderEpoch {
		p.mu.Unlock()
		return
	}
	changed, retry := p.isrState.isr.HandleResponse(proposal, d, err, p.manager.runningTime())
	highChanged := false
	if changed {
		if err == nil {
			p.isrState.replicas = d.Replicas
		}
		highChanged = p.isrState.applyISR()
	}
	if retry {
		p.isrState.enqueueProposal()
	}
	p.unlockAndNotify(highChanged)
}

// memberIDs is used only by the injected bug planted.ShrinksAlone.
func memberIDs(members []replication.ISRMember) (out []int32) {
	for _, m := range members {
		out = append(out, m.ID)
	}
	return out
}

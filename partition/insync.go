package partition

import (
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

// inSync is the state with which a leader decides on its ISR. It exists only if the partition has other replicas. Partition.mu guards it.
type inSync struct {
	isr      replication.ISR
	replicas []int32
	queued   bool // the proposal in flight waits for the manager to send it

	sessions  followerSessions
	suspended bool // the leader had no authority at the last check (authority.go)
}

func decidedOf(p *controller.Partition) replication.Decided {
	return replication.Decided{
		Assignment:     replication.Assignment{Epoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR},
		PartitionEpoch: p.PartitionEpoch,
	}
}

// startISR begins to observe the other replicas in a new leader epoch, if there are any. p.mu is held.
func (p *Partition) startISR(d replication.Decided) {
	if p.manager.quorum == nil || len(d.Replicas) < 2 {
		p.insync = nil
		return
	}
	p.insync = &inSync{isr: replication.NewISR(p.manager.nodeID, d, p.manager.now()), replicas: d.Replicas}
}

// assign applies a decision of the controller on the replicas and the ISR within the leader epoch, and returns whether the high watermark
// has moved. A decision older than the known one changes nothing. p.mu is held.
func (p *Partition) assign(d replication.Decided) bool {
	if p.insync == nil {
		p.startISR(d)
		return p.leader.Assign(d.Assignment)
	}
	if !p.insync.isr.Decide(d, p.manager.now()) {
		return false
	}
	p.insync.replicas = d.Replicas
	return p.applyISR()
}

// applyISR passes the ISR to p.leader, and returns whether the high watermark has moved. Assign must come before Hold: else a replica that
// has just joined the ISR would not count for the high watermark between the two calls. p.mu is held.
func (p *Partition) applyISR() bool {
	s := p.insync
	moved := p.leader.Assign(replication.Assignment{Epoch: p.leader.Epoch(), Replicas: s.replicas, ISR: s.isr.Members()})
	return p.leader.CountToo(s.isr.CountedToo(p.isrView(p.manager.now()))) || moved
}

// isrView returns the input for decisions on the ISR. p.mu is held.
func (p *Partition) isrView(now time.Time) replication.View {
	rules := p.topic.Load().rules
	return replication.View{
		Now: now, Lag: p.manager.replica.lag, LeaderEnd: p.written, EpochStart: p.leader.EpochStart(),
		High: p.leader.HighWatermark(), Durable: rules.Durable, Peers: p.manager.peersOf(p.insync.replicas),
		MinInSync: rules.MinInSync, Slow: p.manager.slowReplicasOf(p.id),
	}
}

// peersOf returns what the metadata knows about brokers.
func (m *Manager) peersOf(ids []int32) []replication.Peer {
	m.mu.RLock()
	image := m.image
	m.mu.RUnlock()
	peers := make([]replication.Peer, 0, len(ids))
	for _, id := range ids {
		if b, ok := image.Broker(id); ok {
			peers = append(peers, replication.Peer{ID: id, Epoch: b.Epoch, Active: b.Active()})
		}
	}
	return peers
}

// canChange returns whether a fetch can change which replicas count for the high watermark. It can if a replica is not in the ISR, or a
// proposal is in flight.
func (s *inSync) canChange() bool {
	return len(s.isr.Members()) < len(s.replicas) || s.isr.Pending() != nil
}

// reportFollower records from a follower's fetch how far its log reaches, and returns whether it is in the ISR. epoch is the leader epoch in which
// the fetch was checked.
func (p *Partition) reportFollower(r *ReadRequest, epoch kafkaproto.LeaderEpoch, res *ReadResult) (member bool) {
	positions := r.positions()
	p.mu.Lock()
	moved := false
	if p.unavailable == nil && p.leader.Epoch() == epoch {
		if moved, res.Err = p.fetched(r.ReplicaID, r.BrokerEpoch, positions); res.Err == nil {
			moved = p.leader.ReportPositions(r.ReplicaID, positions) || moved
			moved = p.leader.ReportStart(r.ReplicaID, r.FollowerStart) || moved
			p.leader.ReportOffer(r.ReplicaID, r.Offer)
			moved = p.propose() || moved
			if s := p.insync; s != nil {
				s.sessions.set(r.ReplicaID, r.Session)
				member = slices.Contains(s.isr.Members(), r.ReplicaID)
			}
		}
	}
	res.HighWatermark = p.leader.HighWatermark()
	res.SyncRequired = r.Report.Relaxed && p.leader.Durable()
	p.unlockAndNotify(moved)
	return member
}

// fetched reports a fetch to the ISR. After an error the fetch must not count for anything. p.mu is held.
func (p *Partition) fetched(id int32, brokerEpoch int64, positions kafkaproto.Positions) (moved bool, err error) {
	s := p.insync
	if s == nil {
		return false, nil
	}
	now := p.manager.now()
	if brokerEpoch <= 0 {
		brokerEpoch = replication.AnyBrokerEpoch
	}
	newRegistration, err := s.isr.RecordFetch(now, id, brokerEpoch, positions, p.written)
	if err != nil {
		return false, err
	}
	if newRegistration {
		p.leader.Forget(id)
	}
	if s.canChange() {
		moved = p.leader.CountToo(s.isr.CountedToo(p.isrView(now)))
	}
	return moved, nil
}

// propose sends a proposal to the controller if a fetch has made a change of the ISR due. p.mu is held.
func (p *Partition) propose() bool {
	if s := p.insync; s == nil || !s.canChange() || s.isr.Pending() != nil {
		return false
	}
	return p.proposeNow(p.manager.now())
}

func (p *Partition) proposeNow(now time.Time) bool {
	s, v := p.insync, p.isrView(now)
	if _, due := s.isr.Propose(v); !due {
		return false
	}
	if planted.Is(planted.ShrinksAlone) {
		p.leader.Assign(replication.Assignment{Epoch: p.leader.Epoch(), Replicas: s.replicas, ISR: ids(s.isr.Pending().ISR)})
	}
	moved := p.leader.CountToo(s.isr.CountedToo(v))
	p.enqueueProposal()
	return moved
}

func (p *Partition) enqueueProposal() {
	if !p.insync.queued {
		p.insync.queued = true
		p.manager.proposals.add(p)
	}
}

// checkISR proposes to remove replicas from the ISR that have fallen behind.
func (p *Partition) checkISR(now time.Time) {
	p.mu.Lock()
	if p.unavailable != nil || p.insync == nil {
		p.mu.Unlock()
		return
	}
	moved := p.leader.CountToo(p.insync.isr.CountedToo(p.isrView(now)))
	moved = p.proposeNow(now) || moved
	p.unlockAndNotify(moved)
}

// proposal returns the proposal to send, and false if there is none any more.
func (p *Partition) proposal() (replication.Proposal, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unavailable != nil || p.insync == nil {
		return replication.Proposal{}, false
	}
	p.insync.queued = false
	pending := p.insync.isr.Pending()
	if pending == nil {
		return replication.Proposal{}, false
	}
	return *pending, true
}

// decided handles the controller's answer to a proposal.
func (p *Partition) decided(asked replication.Proposal, d replication.Decided, err error) {
	p.manager.proposals.counters.count(&asked, err)
	p.mu.Lock()
	if p.unavailable != nil || p.insync == nil || p.leader.Epoch() != asked.LeaderEpoch {
		p.mu.Unlock()
		return
	}
	changed, retry := p.insync.isr.Answered(asked, d, err, p.manager.now())
	moved := false
	if changed {
		if err == nil {
			p.insync.replicas = d.Replicas
		}
		moved = p.applyISR()
	}
	if retry {
		p.enqueueProposal()
	}
	p.unlockAndNotify(moved)
}

// ids serves planted.ShrinksAlone only.
func ids(members []replication.ISRMember) (out []int32) {
	for _, m := range members {
		out = append(out, m.ID)
	}
	return out
}

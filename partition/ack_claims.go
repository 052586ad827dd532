package partition

// This file drives package ackclaim: it passes it a follower's fetch responses, and sends its updates. A leader consults it in withholdsAck.

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/ackclaim"
	"github.com/streambus/streambus/partition/internal/worker"
	"github.com/streambus/streambus/partition/replication"
)

// claimSweepInterval is how often the claims of this node are checked for idleness.
const claimSweepInterval = 500 * time.Millisecond

// claimView returns the inputs for the decisions of p.claim. p.mu is held.
func (p *Partition) claimView() ackclaim.Replica {
	return ackclaim.Replica{
		Leads: p.leading, Follows: p.follower != nil, Serves: p.unavailable == nil,
		HighWatermark: p.leader.HighWatermark(), Acknowledged: p.acknowledged, LogEnd: p.writtenEnd,
	}
}

// beginVerification is called when a replica begins to follow.
func (f *followerState) beginVerification() {
	p := f.p
	stored := controller.AckClaims{Image: p.manager.image.Load()}.Has(p.id, p.manager.nodeID)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follower == f {
		p.claim.Follow(f.metadataLeader.epoch, stored)
		f.claimed.Store(p.claim.Active())
	}
}

// verifyClaim is called with each response in which the leader has found no divergence.
func (f *followerState) verifyClaim(leaderStart kafkaproto.Offset) {
	if !f.claimed.Load() {
		return
	}
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	deleted := f.sent.LastEpoch >= 0 && f.sent.Offset <= leaderStart
	if p.follower == f && p.claim.Verify(f.sent.Offset, deleted) {
		p.manager.claims.add(p)
	}
}

// mayTruncate reports whether a DoTruncate or DoReset may go ahead, and otherwise reports to the controller what it would remove.
func (f *followerState) mayTruncate(a replication.Action) bool {
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follower != f {
		return false
	}
	allowed, due := p.claim.Truncate(a.To, a.Do == replication.DoReset)
	if due {
		p.manager.claims.add(p)
	}
	return allowed
}

// claimSender sends the updates of claims. A send may wait for a controller, and a note for a disk, so neither shares a worker with the sweep.
type claimSender struct {
	m                      *Manager
	note                   claimNote
	sender, sweeper, noter worker.Worker

	stored      []kafkaproto.TopicPartition // this node's claims in the metadata, as of the last sweep; only the sender accesses it
	storedStale atomic.Bool                 // they may have changed since

	mu      sync.Mutex
	waiting []*Partition // for the next round
	swept   bool         // the next round also visits the claims in the metadata
	// These have been added since the last sweep, in the interval before it, and before that.
	recent, earlier, overdue []*Partition
}

// add queues a partition that has an update.
func (s *claimSender) add(p *Partition) {
	s.mu.Lock()
	s.waiting = append(s.waiting, p)
	s.recent = append(s.recent, p)
	s.mu.Unlock()
	s.sender.Wake()
	s.sweeper.WakeAfter(claimSweepInterval)
}

// metadataChanged is called after Manager.image has been replaced by one with other claims.
func (s *claimSender) metadataChanged() {
	s.storedStale.Store(true)
	s.sweeper.WakeAfter(claimSweepInterval)
}

// sweep starts the periodic work, which requests the next sweep as long as any claims remain.
func (s *claimSender) sweep() {
	s.mu.Lock()
	s.swept = true
	s.overdue = append(s.overdue, s.earlier...)
	s.earlier = s.recent
	s.recent = nil
	s.mu.Unlock()
	s.sender.Wake()
	s.noter.Wake()
}

// noteOverdue notes the claims that the controller has not stored in a whole interval.
func (s *claimSender) noteOverdue() {
	s.mu.Lock()
	overdue := s.overdue
	s.overdue = nil
	pending := len(s.earlier) > 0
	s.mu.Unlock()
	failed, remain := s.note.update(overdue)
	s.mu.Lock()
	s.earlier = append(s.earlier, failed...)
	s.mu.Unlock()
	if pending || remain {
		s.sweeper.WakeAfter(claimSweepInterval)
	}
}

// sendRound sends the updates of the partitions that wait.
func (s *claimSender) sendRound() {
	s.mu.Lock()
	partitions, swept := s.waiting, s.swept
	s.waiting = nil
	s.swept = false
	s.mu.Unlock()
	if swept {
		partitions = s.appendStored(partitions)
		if len(partitions) > 0 {
			s.sweeper.WakeAfter(claimSweepInterval)
		}
	}
	slices.SortStableFunc(partitions, func(a, b *Partition) int { return a.id.Compare(b.id) })
	for chunk := range slices.Chunk(slices.Compact(partitions), maxProposed) {
		s.send(chunk)
	}
}

// appendStored appends the partitions in which the metadata has a claim of this node.
func (s *claimSender) appendStored(partitions []*Partition) []*Partition {
	if s.storedStale.Swap(false) {
		s.stored = controller.AckClaims{Image: s.m.image.Load()}.Of(s.m.nodeID)
	}
	partitions = slices.Grow(partitions, len(s.stored))
	for _, id := range s.stored {
		if p, err := s.m.Partition(id); err == nil {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

// send sends the updates that are due in one command, and passes the results to their partitions.
func (s *claimSender) send(partitions []*Partition) {
	m := s.m
	claims := controller.AckClaims{Image: m.image.Load()}
	c := controller.UpdateClaims{BrokerID: m.nodeID, BrokerEpoch: m.brokerEpoch()}
	var due []*Partition
	now := m.elapsed()
	for _, p := range partitions {
		p.mu.Lock()
		update, ok := p.claim.Next(now, p.claimView(), func() bool { return claims.Has(p.id, m.nodeID) })
		p.mu.Unlock()
		if ok {
			due = append(due, p)
			c.Updates = append(c.Updates, update)
		}
	}
	if len(due) == 0 {
		return
	}
	value, err := m.submit(c)
	if err != nil {
		m.reportRetry("update_claims", err, "partitions", len(due))
		env.Sleep(m.ctx, m.env.Clock, proposalBackoff)
		s.mu.Lock()
		s.waiting = append(s.waiting, due...)
		s.mu.Unlock()
		s.sender.Wake()
		return
	}
	ids, _ := value.([]kafkaproto.TopicPartition)
	outdated := slices.SortedFunc(slices.Values(ids), kafkaproto.TopicPartition.Compare)
	for i, p := range due {
		if _, found := slices.BinarySearchFunc(outdated, p.id, kafkaproto.TopicPartition.Compare); found {
			continue // the metadata will end its leader epoch
		}
		p.mu.Lock()
		p.claim.Responded(c.Updates[i])
		if f := p.follower; f != nil {
			f.claimed.Store(p.claim.Active())
		}
		p.unlockAndNotify(false)
	}
}

package partition

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// claimSweepInterval is how often the claims of this node are checked for idleness, and unsupported updates are repeated.
const claimSweepInterval = 500 * time.Millisecond

// claimSender sends the updates of claims (ack_claims.go). It has one command in flight at a time, so the controller gets the updates of
// a replica in order. Its goroutines and its timer exist only while this node has claims.
type claimSender struct {
	m    *Manager
	note claimNote

	stored      []kafkaproto.TopicPartition // this node's claims in the metadata, as of the last sweep; only run accesses it
	storedStale atomic.Bool                 // they may have changed since

	mu      sync.Mutex   // acquired under Partition.mu; no other lock is acquired under it
	waiting []*Partition // for the next round
	repeats []*Partition // for the round after the next sweep
	sweep   bool         // the next round also visits the claims in the metadata
	running bool
	// recent and earlier have been added since the last sweep, and in the interval before it.
	recent, earlier []*Partition
	timer           env.Timer // nil unless a sweep is scheduled
	wg              sync.WaitGroup
}

// add queues a partition that has an update.
func (s *claimSender) add(p *Partition) {
	s.mu.Lock()
	s.waiting = append(s.waiting, p)
	s.recent = append(s.recent, p)
	s.start()
	s.mu.Unlock()
	s.scheduleSweep()
}

// start is called with s.mu held.
func (s *claimSender) start() {
	if !s.running && s.m.quorum != nil && s.m.ctx.Err() == nil {
		s.running = true
		s.wg.Go(s.run)
	}
}

// metadataChanged is called after Manager.image has been replaced by one with other claims.
func (s *claimSender) metadataChanged() {
	s.storedStale.Store(true)
	s.scheduleSweep()
}

// scheduleSweep follows a change of the claims in the metadata, and each sweep that has found any.
func (s *claimSender) scheduleSweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil || s.m.quorum == nil || s.m.ctx.Err() != nil {
		return
	}
	s.timer = s.m.env.Clock.AfterFunc(claimSweepInterval, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.timer = nil
		s.sweep = true
		s.start()
		overdue := s.earlier
		s.earlier = s.recent
		s.recent = nil
		if s.m.ctx.Err() == nil {
			s.wg.Go(func() { s.noteOverdue(overdue) }) // a round may be waiting for a controller
		}
	})
}

// noteOverdue notes the claims that the controller has not stored in a whole interval.
func (s *claimSender) noteOverdue(partitions []*Partition) {
	failed, remain := s.note.update(partitions)
	s.mu.Lock()
	s.earlier = append(s.earlier, failed...)
	remain = remain || len(s.earlier) > 0
	s.mu.Unlock()
	if remain {
		s.scheduleSweep()
	}
}

// close is called after Manager.ctx is cancelled.
func (s *claimSender) close() {
	s.mu.Lock()
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	s.wg.Wait()
}

// take returns the work of the next round. If there is none, the goroutine must end.
func (s *claimSender) take() (partitions []*Partition, sweep, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	partitions, sweep = s.waiting, s.sweep
	if sweep {
		partitions = append(partitions, s.repeats...)
		s.repeats = nil
	}
	s.waiting = nil
	s.sweep = false
	s.running = (len(partitions) > 0 || sweep) && s.m.ctx.Err() == nil
	return partitions, sweep, s.running
}

func (s *claimSender) run() {
	for {
		partitions, sweep, ok := s.take()
		if !ok {
			return
		}
		if sweep {
			partitions = s.appendStored(partitions)
			if len(partitions) > 0 {
				s.scheduleSweep()
			}
		}
		slices.SortStableFunc(partitions, func(a, b *Partition) int { return a.id.Compare(b.id) })
		for chunk := range slices.Chunk(slices.Compact(partitions), maxProposed) {
			s.send(chunk)
		}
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
	self, _ := m.broker(m.nodeID)
	c := controller.UpdateClaims{BrokerID: m.nodeID, BrokerEpoch: self.Epoch}
	var due []*Partition
	now := m.elapsed()
	for _, p := range partitions {
		update, ok := p.claimUpdate(claims, now)
		if ok {
			due = append(due, p)
			c.Updates = append(c.Updates, update)
		}
	}
	if len(due) == 0 {
		return
	}
	outdated, err := s.submit(c)
	unsupported := errors.Is(err, kafkaproto.ErrUnsupportedVersion) // expected until the controller is upgraded
	for i, p := range due {
		if unsupported || (err == nil && !outdated[p.id]) { // the metadata will end an outdated leader epoch
			p.claimUpdated(c.Updates[i], !unsupported)
		}
	}
	if unsupported {
		s.note.update(slices.Clone(due))
		s.mu.Lock()
		s.repeats = append(s.repeats, due...)
		s.mu.Unlock()
		s.scheduleSweep()
		return
	}
	m.reportRetry("update_claims", err, "partitions", len(due))
	if err != nil {
		env.Sleep(m.ctx, m.env.Clock, proposalBackoff)
		s.mu.Lock()
		s.waiting = append(s.waiting, due...)
		s.mu.Unlock()
	}
}

func (s *claimSender) submit(c controller.UpdateClaims) (outdated map[kafkaproto.TopicPartition]bool, err error) {
	ctx, cancel := context.WithTimeout(s.m.ctx, s.m.replica.lag)
	defer cancel()
	value, err := s.m.quorum.Submit(ctx, c)
	ids, _ := value.([]kafkaproto.TopicPartition)
	outdated = make(map[kafkaproto.TopicPartition]bool, len(ids))
	for _, id := range ids {
		outdated[id] = true
	}
	return outdated, err
}

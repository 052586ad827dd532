package partition

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// checkedBytes is how much of its log a leader checks, from the offset at which a follower found damage. One fetch may return that much.
const checkedBytes = 4 << 20

// maxSuspects bounds the offsets that wait to be checked. More are ignored: the follower reports its one again.
const maxSuspects = 1000

// suspects are offsets at which a log may be damaged: a follower has received records whose CRC is wrong, a read has failed, or the engine
// has made a hole. One goroutine checks them, while there are any. If a log is damaged, the goroutine asks the controller to remove the
// replica from the ISR, and to elect another leader if this node leads. That begins a new leader epoch, in which this node is a
// follower: it truncates the log before the damage and fetches the rest again (following.start).
type suspects struct {
	m             *Manager
	refetches     sync.Map // *Partition to *refetch
	unprovenStart bool     // Options.Unproven

	mu      sync.Mutex
	waiting map[*Partition]kafkaproto.Offset
	offline []kafkaproto.TopicPartition // replicas in directories that are offline
	running bool
	closed  bool
	ended   sync.WaitGroup
}

// add has the log checked at an offset. Any goroutine may call it. On a node without a cluster it does nothing, because no other replica
// could replace the records.
func (s *suspects) add(p *Partition, at kafkaproto.Offset) {
	if s.m.quorum == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(s.waiting) >= maxSuspects {
		return
	}
	if s.waiting == nil {
		s.waiting = make(map[*Partition]kafkaproto.Offset)
	}
	if first, ok := s.waiting[p]; !ok || at < first {
		s.waiting[p] = at
	}
	s.startWorker()
}

// startWorker starts the goroutine unless it runs already. s.mu is held.
func (s *suspects) startWorker() {
	if !s.running {
		s.running = true
		s.ended.Go(s.run)
	}
}

// reportOffline tells the controller which replicas have a directory that is offline, so that others lead. Partitions that no other replica
// can lead are left out.
func (s *suspects) reportOffline(ids []kafkaproto.TopicPartition) {
	if s.m.quorum == nil {
		return
	}
	ids = s.m.replaceable(ids)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || len(ids) == 0 {
		return
	}
	s.offline = append(s.offline, ids...)
	s.startWorker()
}

// replaceable returns the partitions that this node leads or is in sync for, and that an active broker could lead instead.
func (m *Manager) replaceable(ids []kafkaproto.TopicPartition) (out []kafkaproto.TopicPartition) {
	m.mu.RLock()
	image := m.image
	m.mu.RUnlock()
	other := func(id int32) bool {
		b, ok := image.Broker(id)
		return ok && b.Active() && id != m.nodeID
	}
	for _, id := range ids {
		if p, ok := image.Partition(id); ok && (p.Leader == m.nodeID || slices.Contains(p.ISR, m.nodeID)) &&
			(slices.ContainsFunc(p.ISR, other) || slices.ContainsFunc(p.ELR, other)) {
			out = append(out, id)
		}
	}
	return out
}

func (s *suspects) run() {
	for {
		s.mu.Lock()
		places, offline := s.waiting, s.offline
		s.waiting, s.offline = nil, nil
		if len(places)+len(offline) == 0 || s.closed {
			s.running = false
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		var damaged []kafkaproto.TopicPartition
		for p, at := range places {
			if p.damagedAt(at) {
				damaged = append(damaged, p.id)
			}
		}
		if len(damaged) > 0 {
			s.reportDamaged(damaged)
		}
		if len(offline) > 0 && s.submit(offline) != nil {
			s.m.env.Clock.AfterFunc(s.m.replica.backoff, func() { s.reportOffline(offline) })
		}
	}
}

// damagedAt checks the log from an offset on. It returns false if there is no damage, or no other replica that could replace the records.
func (p *Partition) damagedAt(at kafkaproto.Offset) bool {
	p.mu.Lock()
	leads := p.leading && p.unavailable == nil && p.insync != nil
	follows := p.follows != nil
	p.mu.Unlock()
	if !follows && (!leads || len(p.manager.replaceable([]kafkaproto.TopicPartition{p.id})) == 0) {
		return false
	}
	if _, _, known := p.manager.suspects.firstDamaged(p); known {
		return true
	}
	return errors.Is(p.log().CheckAt(at, checkedBytes), log.ErrCorrupt)
}

// reportDamaged has the controller elect other leaders. If no other replica is in sync, this node stays the leader, and the damaged
// records can't be read.
func (s *suspects) reportDamaged(ids []kafkaproto.TopicPartition) {
	err := s.submit(ids)
	if f := s.m.events.Damaged; f != nil {
		f(ids, err)
	}
	if err != nil {
		s.m.env.Clock.AfterFunc(s.m.replica.backoff, func() {
			for _, id := range ids {
				s.m.Suspect(id, 0)
			}
		})
	}
}

func (s *suspects) submit(ids []kafkaproto.TopicPartition) error {
	self, _ := s.m.broker(s.m.nodeID)
	ctx, cancel := context.WithTimeout(s.m.ctx, s.m.replica.lag)
	defer cancel()
	_, err := s.m.quorum.Submit(ctx, controller.ReplicasDamaged{BrokerID: s.m.nodeID, BrokerEpoch: self.Epoch, Partitions: ids})
	s.m.retrying("report_offline_replicas", err, "partitions", len(ids))
	return err
}

// Suspect has a log checked and repaired in which the scrubber or a read has found damage at an offset. Any goroutine may call it, also
// for a log that this node no longer has.
func (m *Manager) Suspect(id kafkaproto.TopicPartition, from kafkaproto.Offset) {
	if p, err := m.Partition(id); err == nil {
		m.suspects.add(p, from)
	}
}

// inISR returns whether this node is in the partition's ISR, according to the metadata.
func (m *Manager) inISR(id kafkaproto.TopicPartition) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	p, ok := m.image.Partition(id)
	return ok && slices.Contains(p.ISR, m.nodeID)
}

func (s *suspects) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.ended.Wait()
}

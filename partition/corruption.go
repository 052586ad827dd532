package partition

import (
	"errors"
	"slices"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/internal/worker"
)

// corruptionCheckBytes is how much of a log is verified, starting at a suspect offset. One fetch may return that much.
const corruptionCheckBytes = 4 << 20

// maxSuspects limits the offsets that wait to be verified. Further ones are dropped, and the follower reports them
// again.
const maxSuspects = 1000

// corruptionChecker verifies suspect offsets, and starts the repair of corrupt replicas. An offset is suspect if a
// follower has received a batch with a wrong CRC there, a read has failed, or the storage engine has marked a range as
// unreadable (a hole).
//
// If a log is corrupt, it requests the controller to remove the replica from the ISR, and to elect another
// leader if this node leads. That begins a new leader epoch, in which this node is a follower: it truncates the log
// before the corruption and fetches the remainder again (followerState.start).
type corruptionChecker struct {
	m            *Manager
	worker       worker.Worker
	refetches    sync.Map // *Partition to *refetch
	uncleanStart bool     // Options.Unproven

	mu      sync.Mutex
	waiting map[*Partition]kafkaproto.Offset
	offline []kafkaproto.TopicPartition // replicas in directories that are offline
}

// add schedules the verification of a log at an offset. Any goroutine may call it. It does nothing on a node without a
// cluster, because no other replica could replace the records.
func (s *corruptionChecker) add(p *Partition, at kafkaproto.Offset) {
	if s.m.quorum == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) >= maxSuspects {
		return
	}
	if s.waiting == nil {
		s.waiting = make(map[*Partition]kafkaproto.Offset)
	}
	if first, ok := s.waiting[p]; !ok || at < first {
		s.waiting[p] = at
	}
	s.worker.Wake()
}

// reportOffline requests the controller to remove offline replicas from their ISRs and ELRs. It omits partitions that
// no other replica can lead, which logReporter handles.
func (s *corruptionChecker) reportOffline(ids []kafkaproto.TopicPartition) {
	if s.m.quorum == nil {
		return
	}
	ids = s.m.replaceable(ids)
	if len(ids) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offline = append(s.offline, ids...)
	s.worker.Wake()
}

// replaceable returns those of the partitions that have a leader, have this node in their ISR or ELR, and could be led
// by another active broker.
func (m *Manager) replaceable(ids []kafkaproto.TopicPartition) (out []kafkaproto.TopicPartition) {
	image := m.image.Load()
	other := func(id int32) bool { return id != m.nodeID && image.Active(id) }
	for _, id := range ids {
		if p, ok := image.Partition(id); ok && p.Leader != controller.NoLeader && isEligible(p, m.nodeID) &&
			(slices.ContainsFunc(p.ISR, other) || slices.ContainsFunc(p.ELR, other)) {
			out = append(out, id)
		}
	}
	return out
}

func (s *corruptionChecker) run() {
	s.mu.Lock()
	suspects, offline := s.waiting, s.offline
	s.waiting, s.offline = nil, nil
	s.mu.Unlock()
	var corrupt []kafkaproto.TopicPartition
	for p, at := range suspects {
		if p.needsRepairAt(at) {
			corrupt = append(corrupt, p.id)
		}
	}
	if len(corrupt) > 0 {
		s.reportCorrupt(corrupt)
	}
	if len(offline) > 0 && s.submit(offline) != nil {
		s.m.env.Clock.AfterFunc(s.m.replica.backoff, func() { s.reportOffline(offline) })
	}
}

// needsRepairAt verifies the log from an offset, and reports whether it is corrupt and another replica could replace
// the records.
func (p *Partition) needsRepairAt(at kafkaproto.Offset) bool {
	p.mu.Lock()
	leads := p.leading && p.unavailable == nil && p.isrState != nil
	follows := p.follower != nil
	p.mu.Unlock()
	if !follows && (!leads || len(p.manager.replaceable([]kafkaproto.TopicPartition{p.id})) == 0) {
		return false
	}
	if _, _, known := p.manager.corruption.firstCorrupt(p); known {
		return true
	}
	return errors.Is(p.log().CheckAt(at, corruptionCheckBytes), log.ErrCorrupt)
}

// reportCorrupt requests the controller to remove corrupt replicas from their ISRs and to elect other leaders. If no
// other replica is in sync, this node remains the leader, and the corrupt records stay unreadable.
func (s *corruptionChecker) reportCorrupt(ids []kafkaproto.TopicPartition) {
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

func (s *corruptionChecker) submit(ids []kafkaproto.TopicPartition) error {
	_, err := s.m.submit(controller.ReplicasCorrupted{BrokerID: s.m.nodeID, BrokerEpoch: s.m.brokerEpoch(), Partitions: ids})
	s.m.reportRetry("report_offline_replicas", err, "partitions", len(ids))
	return err
}

// Suspect schedules the verification and repair of a log in which the scrubber or a read has found corruption at an
// offset. Any goroutine may call it, even for a log that this node no longer has.
func (m *Manager) Suspect(id kafkaproto.TopicPartition, from kafkaproto.Offset) {
	if p, err := m.Partition(id); err == nil {
		m.corruption.add(p, from)
	}
}

// inISR reports whether this node is in the partition's ISR, according to the metadata.
func (m *Manager) inISR(id kafkaproto.TopicPartition) bool {
	p, ok := m.image.Load().Partition(id)
	return ok && slices.Contains(p.ISR, m.nodeID)
}

// eligible reports whether this node is in the partition's ISR or ELR, according to the metadata.
func (m *Manager) eligible(id kafkaproto.TopicPartition) bool {
	p, ok := m.image.Load().Partition(id)
	return ok && isEligible(p, m.nodeID)
}

func isEligible(p *controller.Partition, node int32) bool {
	return slices.Contains(p.ISR, node) || slices.Contains(p.ELR, node)
}

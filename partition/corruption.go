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

// corruptionChecker verifies suspect offsets, and starts the repair of corrupt replicas. An offset is suspect if a
// follower has received a wrong CRC or descending offsets there, a read has failed, or the storage engine has marked a range as
// unreadable (a hole).
//
// If a log is corrupt, it requests the controller to remove the replica from the ISR, and to elect another
// leader if this node leads. That begins a new leader epoch, in which this node is a follower: it truncates the log
// before the corruption and fetches the remainder again (followerState.start).
//
// The engine reports a hole only once, but a repair may be impossible then, and the controller may accept a report without acting on it.
// So a suspect stays unresolved until a check finds the log intact, and reportAgain repeats it.
type corruptionChecker struct {
	m            *Manager
	worker       worker.Worker
	refetches    sync.Map // *Partition to *refetch
	uncleanStart bool     // Options.Unproven

	mu         sync.Mutex
	waiting    suspectOffsets
	unresolved suspectOffsets
	offline    []kafkaproto.TopicPartition // replicas in directories that are offline
}

// suspectOffsets has the lowest suspect offset of each replica.
type suspectOffsets map[*Partition]kafkaproto.Offset

func (s *suspectOffsets) add(p *Partition, at kafkaproto.Offset) {
	if *s == nil {
		*s = suspectOffsets{}
	}
	if first, ok := (*s)[p]; !ok || at < first {
		(*s)[p] = at
	}
}

// add schedules the verification of a log at an offset. Any goroutine may call it. It does nothing on a node without a
// cluster, because no other replica could replace the records.
func (s *corruptionChecker) add(p *Partition, at kafkaproto.Offset) {
	if s.m.quorum == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting.add(p, at)
	s.worker.Wake()
}

// reportAgain schedules the unresolved suspects that another replica could replace. That excludes a replica which has left the ISR and ELR
// for its repair: each report begins a leader epoch, which would interrupt it. Manager.applyMu is held.
func (s *corruptionChecker) reportAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, at := range s.unresolved {
		switch {
		case s.m.topics[p.id.Topic].partition(p.id.Partition) != p:
			delete(s.unresolved, p)
		case s.m.replaceable(p.id):
			delete(s.unresolved, p)
			s.waiting.add(p, at)
			s.worker.Wake()
		}
	}
}

// reportOffline requests the controller to remove offline replicas from their ISRs and ELRs. It omits partitions that
// no other replica can lead, which logReporter handles.
func (s *corruptionChecker) reportOffline(ids []kafkaproto.TopicPartition) {
	if s.m.quorum == nil {
		return
	}
	ids = slices.DeleteFunc(slices.Clone(ids), func(id kafkaproto.TopicPartition) bool { return !s.m.replaceable(id) })
	if len(ids) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offline = append(s.offline, ids...)
	s.worker.Wake()
}

// replaceable reports whether a partition has a leader, has this node in its ISR or ELR, and could be led by another active broker.
func (m *Manager) replaceable(id kafkaproto.TopicPartition) bool {
	image := m.image.Load()
	other := func(broker int32) bool { return broker != m.nodeID && image.Active(broker) }
	p, ok := image.Partition(id)
	return ok && p.Leader != controller.NoLeader && isEligible(p, m.nodeID) &&
		(slices.ContainsFunc(p.ISR, other) || slices.ContainsFunc(p.ELR, other))
}

func (s *corruptionChecker) run() {
	s.mu.Lock()
	suspects, offline := s.waiting, s.offline
	s.waiting, s.offline = nil, nil
	s.mu.Unlock()
	var corrupt []kafkaproto.TopicPartition
	for p, at := range suspects {
		if s.repairable(p) {
			if !s.corruptAt(p, at) {
				continue
			}
			corrupt = append(corrupt, p.id)
		}
		s.mu.Lock()
		s.unresolved.add(p, at)
		s.mu.Unlock()
	}
	if len(corrupt) > 0 {
		s.reportCorrupt(corrupt)
	}
	if len(offline) > 0 && s.submit(offline) != nil {
		s.m.env.Clock.AfterFunc(s.m.replica.backoff, func() { s.reportOffline(offline) })
	}
}

// repairable reports whether the replica has a role in which another one could replace its records.
func (s *corruptionChecker) repairable(p *Partition) bool {
	p.mu.Lock()
	leads := p.leading && p.unavailable == nil && p.isrState != nil
	follows := p.follower != nil
	p.mu.Unlock()
	return follows || (leads && s.m.replaceable(p.id))
}

// corruptAt verifies the log from an offset, unless it is known to be corrupt.
func (s *corruptionChecker) corruptAt(p *Partition, at kafkaproto.Offset) bool {
	_, _, known := s.firstCorrupt(p)
	return known || errors.Is(p.log().CheckAt(at, corruptionCheckBytes), log.ErrCorrupt)
}

// reportCorrupt requests the controller to remove corrupt replicas from their ISRs and to elect other leaders. If no
// other replica is in sync, this node remains the leader, and the corrupt records stay unreadable until one is.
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

package partition

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// A replica is in doubt if recovery has skipped a corrupt range that may have held its last records, and no other
// replica has them (log.Directory.InDoubt). It stays offline like the replicas of a lost directory, while the other
// replicas in its directory are served.

// isInDoubt reports whether a replica must not be opened.
func (s *applyStep) isInDoubt(id kafkaproto.TopicPartition) bool {
	if s.inDoubt == nil {
		s.inDoubt = map[kafkaproto.TopicPartition]bool{}
		for _, d := range s.m.dirs {
			for _, id := range d.inDoubt() {
				s.inDoubt[id] = true
			}
		}
	}
	return s.inDoubt[id]
}

func (d *Dir) inDoubt() []kafkaproto.TopicPartition {
	if d.Engine == nil || d.Directory == nil {
		return nil
	}
	return d.Directory.InDoubt()
}

// resolveDoubts clears the in-doubt mark of replicas that were deleted, or that can now be repaired from another
// in-sync replica.
func (s *applyStep) resolveDoubts() {
	self := s.m.nodeID
	for _, d := range s.m.dirs {
		var remaining, resolved, deleted []kafkaproto.TopicPartition
		for _, id := range d.inDoubt() {
			p, known := s.next.Partition(id)
			switch {
			case !known || !hasReplica(p, self):
				resolved = append(resolved, id)
				if s.prev != nil && !s.fullImage { // otherwise removeStrays decides
					deleted = append(deleted, id)
				}
			case slices.ContainsFunc(p.ISR, func(replica int32) bool { return replica != self }):
				resolved = append(resolved, id)
			default:
				remaining = append(remaining, id)
			}
		}
		if len(resolved) == 0 || d.Failed() != nil {
			continue
		}
		s.deleteLogs(deleted)
		if err := d.Directory.SetInDoubt(remaining); err != nil {
			s.emitOffline(resolved, err)
		}
	}
}

package partition

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Dir is one of the node's data directories.
type Dir struct {
	Path      string         // as configured
	Directory *log.Directory // nil if it could not be opened
	Engine    *log.Engine    // nil if its logs could not be opened
	Err       error          // why there is no Engine
}

// Failed returns nil while the directory works, else KAFKA_STORAGE_ERROR with the cause.
func (d *Dir) Failed() error {
	if d.Engine == nil {
		return storageError(d.Err)
	}
	if err := d.Engine.Failed(); err != nil {
		return storageError(err)
	}
	return nil
}

// Absolute is the directory's absolute path, under which clients know it.
func (d *Dir) Absolute() string {
	if a, err := filepath.Abs(d.Path); err == nil {
		return a
	}
	return d.Path
}

func (d *Dir) holds(id kafkaproto.TopicPartition) bool { return d.Engine != nil && d.Engine.Holds(id) }

// stored is a log with the directory that it is in.
type stored struct {
	log *log.Log
	dir *Dir
}

// log returns the partition's log. A move to another directory replaces the *log.Log by another one with the same offsets. So call log
// once in a request, hold role while you change the log (else the change may go to the old one, which is then deleted), and use a
// log.Cursor with one log only.
func (p *Partition) log() *log.Log { return p.at.Load().log }

// Dir is the directory that the partition's log is in.
func (p *Partition) Dir() *Dir { return p.at.Load().dir }

// Dirs are the node's data directories, in the order in which they are configured.
func (m *Manager) Dirs() []*Dir { return m.dirs }

// offlineAtStart returns whether a directory could not be opened. It is then unknown which replicas are in it.
func (m *Manager) offlineAtStart() bool {
	return slices.ContainsFunc(m.dirs, func(d *Dir) bool { return d.Engine == nil })
}

// directoryOf returns the directory that has a log, nil if none has. The directory may have failed, and the log may be quarantined. A
// copy that a move is making does not count.
func (m *Manager) directoryOf(id kafkaproto.TopicPartition) (found *Dir) {
	for _, d := range m.dirs {
		if !d.holds(id) || m.shadows[id] == d {
			continue
		}
		if _, ok := d.Engine.Log(id); ok {
			return d
		}
		if found == nil {
			found = d
		}
	}
	return found
}

// place returns the directory in which a log is to be opened, or created if no directory has it. It returns nil if the log must not be
// created: it may exist in a directory that could not be opened, or it is lost and no other replica may have all of its records. Nor may
// a log that is in doubt be opened.
func (s *step) place(id kafkaproto.TopicPartition) *Dir {
	m := s.m
	if s.isInDoubt(id) {
		return nil
	}
	if d := m.undone.placed[id]; d != nil && d.Failed() == nil {
		return d
	}
	if d := m.directoryOf(id); d != nil {
		if d.Failed() != nil {
			return nil
		}
		return d
	}
	was, known := m.image.Partition(id)
	if isNew := m.applied && !(known && hosts(was, m.nodeID)) || s.anew[id]; !isNew {
		if m.offlineAtStart() {
			return nil
		}
		if p, ok := s.next.Partition(id); ok && m.lost && mayBeLastCopy(p, m.nodeID) {
			return nil
		}
	}
	return s.dirForNewLog(id)
}

// mayBeLastCopy returns whether the given node may be the only one that has all acknowledged records. An empty log must not lead such a
// partition, because the other replicas would truncate theirs to match it.
func mayBeLastCopy(p *controller.Partition, node int32) bool {
	other := func(id int32) bool { return id != node }
	return !slices.ContainsFunc(p.ISR, other) && !slices.ContainsFunc(p.ELR, other) &&
		(p.Leader == node || slices.Contains(p.ISR, node) || slices.Contains(p.ELR, node) || slices.Contains(p.LastKnownELR, node))
}

// dirForNewLog returns the directory that a client has chosen for the replica (AlterReplicaLogDirs), else the one with the fewest logs,
// as in Kafka. A cordoned directory is the last choice: the replica may have been assigned just before.
func (s *step) dirForNewLog(id kafkaproto.TopicPartition) *Dir {
	if s.counts == nil {
		s.counts = map[*Dir]int{}
		for _, d := range s.m.dirs {
			if d.Failed() == nil {
				s.counts[d] = d.Engine.Count()
				if s.m.Cordoned(d) {
					s.counts[d] += 1 << 30
				}
			}
		}
	}
	var best *Dir
	for _, d := range s.m.dirs {
		if n, ok := s.counts[d]; ok && d.Failed() == nil && (best == nil || n < s.counts[best]) {
			best = d
		}
	}
	if d := s.preferred(id); d != nil && d.Failed() == nil && !s.m.Cordoned(d) {
		best = d
	}
	if best != nil {
		s.counts[best]++
	}
	return best
}

// Cordoned returns whether a directory is to get no new replicas (KIP-1066).
func (m *Manager) Cordoned(d *Dir) bool {
	return slices.ContainsFunc(m.config.List("cordoned.log.dirs"), func(path string) bool { return path == "*" || path == d.Path })
}

// Whole returns whether this node could open every replica that the metadata assigns to it.
func (m *Manager) Whole() bool {
	m.applying.Lock()
	defer m.applying.Unlock()
	return len(m.lostLogs) == 0
}

// DirFailed removes the partitions of failed directories from their ISRs, so that other nodes lead them. Whoever opened a directory's
// engine calls it once when that directory fails.
func (m *Manager) DirFailed() {
	m.applying.Lock()
	defer m.applying.Unlock()
	if m.closed {
		return
	}
	s := newStep(m, m.image, controller.Changes{})
	for t := range m.image.Topics() {
		if h := m.topics[t.ID]; h != nil {
			for i, p := range h.partitions {
				if p != nil {
					s.retireFailed(p, t.Partitions[i])
				}
			}
		}
	}
	s.reportLost()
}

// retireFailed returns whether the directory of a partition has failed. If so, the partition stops serving.
func (s *step) retireFailed(p *Partition, part *controller.Partition) bool {
	err := p.Dir().Failed()
	if err == nil {
		return false
	}
	if part.Leader != s.m.nodeID && part.Leader != controller.NoLeader {
		err = notLeader
	}
	p.retire(err, leaderHint{part.Leader, part.LeaderEpoch})
	s.lost = append(s.lost, p.id)
	return true
}

// reportLost has the controller elect other leaders for the replicas that can't be served.
func (s *step) reportLost() {
	if len(s.lost) == 0 {
		return
	}
	var first []kafkaproto.TopicPartition
	for _, id := range s.lost {
		if !s.m.lostLogs[id] {
			first = append(first, id)
			s.m.lostLogs[id] = true
		}
	}
	if len(first) > 0 {
		s.offline(first, errDirOffline)
	}
	s.m.suspects.reportOffline(s.lost)
}

var errDirOffline = kafkaproto.ErrKafkaStorageError.With("the replica's data directory is offline, missing or corrupt")

// reportLostAgain repeats the reports of reportLost: at the first one there may have been no other replica that could lead.
func (m *Manager) reportLostAgain() {
	ids := make([]kafkaproto.TopicPartition, 0, len(m.lostLogs))
	for id := range m.lostLogs {
		ids = append(ids, id)
	}
	if len(ids) > 0 {
		slices.SortFunc(ids, kafkaproto.TopicPartition.Compare)
		m.suspects.reportOffline(ids)
	}
}

// resolveMoves ends or resumes the moves that an earlier process has begun. Where two directories have a log of the same partition, it
// decides which one is the replica (see log.Move). It is called at the start, before any log is opened.
func (s *step) resolveMoves() {
	m := s.m
	for _, d := range m.dirs {
		if d.Directory == nil || d.Failed() != nil {
			continue
		}
		moves, err := d.Directory.Moves()
		if err != nil {
			s.offline(nil, err)
		}
		for id, move := range moves {
			s.resolveMove(d, id, move)
		}
	}
	if len(m.dirs) > 1 {
		s.quarantineDuplicates()
	}
}

func (s *step) resolveMove(d *Dir, id kafkaproto.TopicPartition, move log.Move) {
	m := s.m
	var other *Dir
	for _, o := range m.dirs {
		if o != d && o.holds(id) {
			other = o
		}
	}
	switch {
	case move == log.MoveFuture && d.holds(id) && (other != nil || m.offlineAtStart()):
		m.shadows[id] = d
		return
	case move == log.MoveFuture: // the log that it was copied from no longer exists
		s.offlineIf(id, d.Engine.DeleteLogs(id))
	case !d.holds(id): // it was moved again, or deleted
	case other != nil:
		if err := deleteForGood(other, id); err != nil {
			s.offlineIf(id, err)
			return
		}
	case m.offlineAtStart():
		return // the old log may be in the directory that is offline
	}
	s.offlineIf(id, d.Directory.EndMove(id))
}

// deleteForGood deletes a log and flushes the deletion, so that the log does not reappear after a power cut.
func deleteForGood(d *Dir, id kafkaproto.TopicPartition) error {
	if err := d.Engine.DeleteLogs(id); err != nil {
		return err
	}
	return d.Engine.Flush()
}

func (s *step) offlineIf(id kafkaproto.TopicPartition, err error) {
	if err != nil {
		s.offline([]kafkaproto.TopicPartition{id}, err)
	}
}

// quarantineDuplicates handles partitions that have a log in two directories. This happens when a directory returns after its replicas
// were created again elsewhere. The log that was written to last stays: the one with the later leader epoch, or with the later end. The
// other one is quarantined.
func (s *step) quarantineDuplicates() {
	m := s.m
	for i, d := range m.dirs {
		if d.Failed() != nil {
			continue
		}
		for _, id := range d.Engine.Logs() {
			for _, o := range m.dirs[i+1:] {
				if o.Failed() != nil || m.shadows[id] == d || m.shadows[id] == o {
					continue
				}
				mine, ok := d.Engine.Log(id)
				theirs, also := o.Engine.Log(id)
				if !ok || !also {
					continue
				}
				older := o
				if cmp.Or(cmp.Compare(mine.LastRecordEpoch(), theirs.LastRecordEpoch()), cmp.Compare(mine.Ends().Written, theirs.Ends().Written)) < 0 {
					older = d
				}
				s.quarantine(older, id)
			}
		}
	}
}

package partition

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Dir is one of the node's log directories.
type Dir struct {
	Path      string         // as configured
	Directory *log.Directory // nil if it could not be opened
	Engine    *log.Engine    // nil if its logs could not be opened
	Err       error          // the reason that Engine is nil
}

// Failed returns nil while the directory is online, and otherwise KAFKA_STORAGE_ERROR with the cause.
func (d *Dir) Failed() error {
	if d.Engine == nil {
		return storageError(d.Err)
	}
	if err := d.Engine.Failed(); err != nil {
		return storageError(err)
	}
	return nil
}

// Absolute returns the directory's absolute path, by which clients identify it.
func (d *Dir) Absolute() string {
	if a, err := filepath.Abs(d.Path); err == nil {
		return a
	}
	return d.Path
}

// hasLog reports whether the directory has a log of the partition, including a quarantined one.
func (d *Dir) hasLog(id kafkaproto.TopicPartition) bool { return d.Engine != nil && d.Engine.Holds(id) }

// logLocation is a log and its directory.
type logLocation struct {
	log *log.Log
	dir *Dir
}

// log returns the partition's log. A move to another directory replaces the *log.Log with another one that has the same
// offsets. Callers must therefore call log only once per request, use a log.Cursor with only one log, and hold roleMu
// while they modify the log. Without the lock, the modification could go to the old log, which is then deleted.
func (p *Partition) log() *log.Log { return p.location.Load().log }

// Dir returns the directory of the partition's log.
func (p *Partition) Dir() *Dir { return p.location.Load().dir }

// Dirs returns the node's log directories, in configuration order.
func (m *Manager) Dirs() []*Dir { return m.dirs }

// offlineAtStart reports whether a directory could not be opened, in which case its replicas are unknown.
func (m *Manager) offlineAtStart() bool {
	return slices.ContainsFunc(m.dirs, func(d *Dir) bool { return d.Engine == nil })
}

// directoryOf returns the directory that has a partition's log, or nil. The directory may have failed, and the log may
// be quarantined. The unfinished copy of a move does not count.
func (m *Manager) directoryOf(id kafkaproto.TopicPartition) (found *Dir) {
	for _, d := range m.dirs {
		if !d.hasLog(id) || m.shadows[id] == d {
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

// chooseDir returns the directory in which to open a log, or in which to create it if no directory has it. It returns
// nil if the replica must stay offline:
//
//   - The log is in doubt (doubt.go), or its directory has failed.
//   - The log may exist in a directory that could not be opened.
//   - The log is lost, and an empty one must not replace it yet (mayRecreate).
func (s *applyStep) chooseDir(id kafkaproto.TopicPartition) *Dir {
	m := s.m
	if s.isInDoubt(id) {
		return nil
	}
	if d := m.retries.open[id]; d != nil && d.Failed() == nil {
		return d
	}
	if d := m.directoryOf(id); d != nil {
		if d.Failed() != nil {
			return nil
		}
		return d
	}
	was, known := m.image.Load().Partition(id)
	if isNew := m.applied && !(known && hasReplica(was, m.nodeID)) || s.newLogs[id]; !isNew {
		if m.offlineAtStart() {
			return nil
		}
		if p, ok := s.next.Partition(id); ok && (m.dirLost || m.movedInLostHistory(id)) && !m.mayRecreate(p) {
			return nil
		}
	}
	return s.dirForNewLog(id)
}

// movedInLostHistory reports whether diverged metadata had moved a replica away from this node, which has then deleted it.
func (m *Manager) movedInLostHistory(id kafkaproto.TopicPartition) bool {
	return slices.ContainsFunc(m.diverged, func(image *controller.Image) bool {
		p, ok := image.Partition(id)
		return ok && !hasReplica(p, m.nodeID)
	})
}

// mayRecreate reports whether an empty log may replace this node's lost replica. It must not while a clean election could
// choose this node, because the other replicas would truncate their logs to match it. The replica therefore stays offline
// until its directory returns or another replica leads, if necessary after an unclean election. The same holds for a
// protector, whose empty log would end an election's wait for its records.
//
// unsafe.accept.corruption overrides this only for a partition without other replicas, where no log can be truncated.
func (m *Manager) mayRecreate(p *controller.Partition) bool {
	if len(p.Replicas) == 1 && m.config.Bool("unsafe.accept.corruption") {
		return true
	}
	return !isEligible(p, m.nodeID) && !slices.Contains(p.LastKnownELR, m.nodeID) && !slices.Contains(p.Protectors, m.nodeID)
}

// dirForNewLog returns the directory that a client has chosen for the replica (AlterReplicaLogDirs) or, as in Kafka,
// the one with the fewest logs. A cordoned directory is used as a last resort, because the replica may have been
// assigned just before the cordon.
func (s *applyStep) dirForNewLog(id kafkaproto.TopicPartition) *Dir {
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
	if d := s.takePreferredDir(id); d != nil && d.Failed() == nil && !s.m.Cordoned(d) {
		best = d
	}
	if best != nil {
		s.counts[best]++
	}
	return best
}

// Cordoned reports whether a directory must not receive new replicas (KIP-1066).
func (m *Manager) Cordoned(d *Dir) bool {
	return slices.ContainsFunc(m.config.List("cordoned.log.dirs"), func(path string) bool { return path == "*" || path == d.Path })
}

// Whole reports whether this node has opened every replica that the metadata assigns to it.
func (m *Manager) Whole() bool {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	return len(m.lostLogs) == 0
}

// DirFailed takes the replicas in failed directories offline and reports them to the controller, which ends their
// leaderships. The owner of a directory's storage engine calls it once when that directory fails.
func (m *Manager) DirFailed() {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	if m.closed {
		return
	}
	s := newApplyStep(m, m.image.Load(), controller.Changes{})
	for t := range m.image.Load().Topics() {
		if h := m.topics[t.ID]; h != nil {
			for i, p := range h.partitions {
				if p != nil {
					s.stopIfDirFailed(p, t.Partitions[i])
				}
			}
		}
	}
	s.reportLost()
}

// stopIfDirFailed stops a replica whose directory has failed, and reports whether it did.
func (s *applyStep) stopIfDirFailed(p *Partition, part *controller.Partition) bool {
	err := p.Dir().Failed()
	if err == nil {
		return false
	}
	if part.Leader != s.m.nodeID && part.Leader != controller.NoLeader {
		err = errNotLeader
	}
	p.stopServing(err, leaderHint{part.Leader, part.LeaderEpoch})
	s.lost = append(s.lost, p.id)
	return true
}

// reportLost reports the replicas that cannot be served to the controller.
func (s *applyStep) reportLost() {
	defer s.m.offlineReports.start(s.next)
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
		s.emitOffline(first, errDirOffline)
	}
	s.m.corruption.reportOffline(s.lost)
	s.m.logReports.replicasOffline()
}

var errDirOffline = kafkaproto.ErrKafkaStorageError.With("the replica's data directory is offline, missing or corrupt")

// reportLostAgain repeats the reports of reportLost, because there may have been no other eligible leader the first
// time.
func (m *Manager) reportLostAgain() {
	m.corruption.reportOffline(slices.SortedFunc(maps.Keys(m.lostLogs), kafkaproto.TopicPartition.Compare))
}

// resolveMoves finishes, discards or prepares to resume the moves that an earlier process began. If two directories
// have a log of the same partition, it decides which one is the replica (see log.Move). It runs at startup, before any
// log is opened.
func (s *applyStep) resolveMoves() {
	m := s.m
	for _, d := range m.dirs {
		if d.Directory == nil || d.Failed() != nil {
			continue
		}
		moves, err := d.Directory.Moves()
		if err != nil {
			s.emitOffline(nil, err)
		}
		for id, move := range moves {
			s.resolveMove(d, id, move)
		}
	}
	if len(m.dirs) > 1 {
		s.quarantineDuplicates()
	}
}

func (s *applyStep) resolveMove(d *Dir, id kafkaproto.TopicPartition, move log.Move) {
	m := s.m
	var other *Dir
	for _, o := range m.dirs {
		if o != d && o.hasLog(id) {
			other = o
		}
	}
	switch {
	case move == log.MoveFuture && d.hasLog(id) && (other != nil || m.offlineAtStart()):
		m.shadows[id] = d
		return
	case move == log.MoveFuture: // the source of the copy no longer exists
		s.emitOfflineOnError(id, d.Engine.DeleteLogs(id))
	case !d.hasLog(id): // it was moved again, or deleted
	case other != nil:
		if err := deleteDurably(other, id); err != nil {
			s.emitOfflineOnError(id, err)
			return
		}
	case m.offlineAtStart():
		return // the old log may be in the directory that is offline
	}
	s.emitOfflineOnError(id, d.Directory.EndMove(id))
}

// deleteDurably deletes a log and syncs the deletion, so that the log does not reappear after a power failure.
func deleteDurably(d *Dir, id kafkaproto.TopicPartition) error {
	if err := d.Engine.DeleteLogs(id); err != nil {
		return err
	}
	return d.Engine.Flush()
}

func (s *applyStep) emitOfflineOnError(id kafkaproto.TopicPartition, err error) {
	if err != nil {
		s.emitOffline([]kafkaproto.TopicPartition{id}, err)
	}
}

// quarantineDuplicates handles partitions that have a log in two directories. This happens when a directory comes back
// after its replicas were recreated elsewhere. It keeps the log with the later leader epoch or, if those are equal, the
// higher log end offset. It quarantines the other one.
func (s *applyStep) quarantineDuplicates() {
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

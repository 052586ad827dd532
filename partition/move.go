package partition

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/internal/worker"
)

// move is the transfer of a replica to another log directory. The log is copied there, as by a follower, and the copy
// then replaces it. The copy corresponds to Kafka's future log.
type move struct {
	p     *Partition
	to    *Dir
	log   *log.Log      // the copy
	moved chan struct{} // signals that the positions of a log have changed; has capacity 1
	ctx   context.Context
	stop  context.CancelFunc

	mu         sync.Mutex
	truncateTo kafkaproto.Offset // the offset to which the log was truncated, until the copy has followed; else -1
}

// moveQueue runs the moves to one directory, one log at a time.
type moveQueue struct {
	m      *Manager
	worker worker.Worker

	mu      sync.Mutex
	waiting []*move
}

func (q *moveQueue) add(v *move) {
	q.mu.Lock()
	q.waiting = append(q.waiting, v)
	q.mu.Unlock()
	q.worker.Wake()
}

func (q *moveQueue) run() {
	q.mu.Lock()
	moves := q.waiting
	q.waiting = nil
	q.mu.Unlock()
	for _, v := range moves {
		if q.m.ctx.Err() != nil {
			return
		}
		err := v.run()
		if err == nil || v.ctx.Err() != nil || v.to.Failed() != nil || v.p.Dir().Failed() != nil {
			continue
		}
		q.m.reportRetry("log_dir_move", err, append(v.p.logAttrs(), "dir", v.to.Path)...)
		if errors.Is(err, log.ErrCorrupt) || errors.Is(err, kafkaproto.ErrCorruptMessage) {
			q.m.corruption.add(v.p, v.log.Ends().Next)
		}
		env.Sleep(q.m.ctx, q.m.env.Clock, retryAfter)
		q.add(v)
	}
}

// maxPreferred limits how many directory choices are remembered for replicas that do not exist yet.
const maxPreferred = 10000

// MoveReplica starts moving a replica to the log directory with the given absolute path (AlterReplicaLogDirs). It first
// cancels any move to a third directory. If the replica is already in the given directory, it does nothing else. If
// this node has no replica yet, it remembers the directory for the replica's creation, but only until the node
// restarts.
//
// The errors are those of Kafka:
//
//   - LOG_DIR_NOT_FOUND, for an unknown path.
//   - KAFKA_STORAGE_ERROR, if the source or the destination is offline or, when the log must be copied, if any
//     directory is.
//   - REPLICA_NOT_AVAILABLE, if this node has no replica.
//   - INVALID_REPLICA_ASSIGNMENT, if the directory is cordoned.
func (m *Manager) MoveReplica(topic string, id kafkaproto.PartitionID, path string) error {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	i := slices.IndexFunc(m.dirs, func(d *Dir) bool { return d.Absolute() == path })
	if i < 0 {
		return kafkaproto.ErrLogDirNotFound
	}
	to := m.dirs[i]
	if err := to.Failed(); err != nil {
		return err
	}
	if m.Cordoned(to) {
		return kafkaproto.ErrInvalidReplicaAssignment.With("Log directory %s is cordoned", path)
	}
	t, known := m.image.Load().Topic(topic)
	if !known {
		return m.prefer(topic, id, to)
	}
	p, err := m.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: id})
	switch {
	case errors.Is(err, kafkaproto.ErrKafkaStorageError):
		return err
	case err != nil:
		return m.prefer(topic, id, to)
	}
	if err := p.Dir().Failed(); err != nil || m.closed {
		return kafkaproto.ErrKafkaStorageError
	}
	if v := p.moving(); v != nil {
		if v.to == to {
			return nil
		}
		if err := m.endMove(p); err != nil {
			return storageError(err)
		}
	}
	if p.Dir() == to {
		return nil
	}
	for _, d := range m.dirs {
		if err := d.Failed(); err != nil {
			return err
		}
	}
	if err := m.beginMove(p, to); err != nil {
		return storageError(err)
	}
	return nil
}

// futureReplica identifies a replica for which a client has chosen a directory before it exists.
type futureReplica struct {
	topic     string
	partition kafkaproto.PartitionID
}

// prefer remembers the directory for a replica that does not exist yet, and returns REPLICA_NOT_AVAILABLE. applyMu is
// held.
func (m *Manager) prefer(topic string, id kafkaproto.PartitionID, d *Dir) error {
	if len(m.preferredDirs) < maxPreferred {
		m.preferredDirs[futureReplica{topic, id}] = d
	}
	return kafkaproto.ErrReplicaNotAvailable
}

// takePreferredDir removes and returns the directory that was chosen for a new replica, or nil if there is none.
func (s *applyStep) takePreferredDir(id kafkaproto.TopicPartition) *Dir {
	if len(s.m.preferredDirs) == 0 {
		return nil
	}
	t, ok := s.next.TopicByID(id.Topic)
	if !ok {
		return nil
	}
	w := futureReplica{t.Name, id.Partition}
	d := s.m.preferredDirs[w]
	delete(s.m.preferredDirs, w)
	return d
}

// beginMove creates an empty copy and starts filling it. applyMu is held.
func (m *Manager) beginMove(p *Partition, to *Dir) error {
	if m.shadows[p.id] != nil {
		if err := m.clearShadow(p.id); err != nil {
			return err
		}
	}
	if to.hasLog(p.id) { // a quarantined log
		if err := deleteDurably(to, p.id); err != nil {
			return err
		}
	}
	if err := to.Directory.BeginMove(p.id); err != nil {
		return err
	}
	m.shadows[p.id] = to
	return m.resumeMove(p, to)
}

// resumeMove opens or creates the copy, and schedules the copying. applyMu is held.
func (m *Manager) resumeMove(p *Partition, to *Dir) error {
	// The config has no retention: nothing may be deleted from the copy before it has replaced the log.
	cfg := log.LogConfig{Policy: p.topic.Load().log.Policy, FlushInterval: p.topic.Load().log.FlushInterval}
	l, err := to.Engine.CreateLog(p.id, cfg)
	if err != nil {
		return errors.Join(err, m.clearShadow(p.id))
	}
	if l.Ends().Start > p.log().Ends().Next { // a copy from an earlier process starts beyond the log end offset
		if err = deleteDurably(to, p.id); err == nil {
			l, err = to.Engine.CreateLog(p.id, cfg)
		}
		if err != nil {
			return errors.Join(err, m.clearShadow(p.id))
		}
	}
	v := &move{p: p, to: to, log: l, moved: make(chan struct{}, 1), truncateTo: kafkaproto.NoOffset}
	v.ctx, v.stop = context.WithCancel(m.ctx)
	p.mu.Lock()
	p.move = v
	p.mu.Unlock()
	m.moves[v.to].add(v)
	return nil
}

// endMove cancels the partition's move, if there is one, and deletes the copy. applyMu is held.
func (m *Manager) endMove(p *Partition) error {
	v := p.moving()
	if v == nil {
		return nil
	}
	v.stop()
	p.mu.Lock()
	p.move = nil
	p.mu.Unlock()
	return m.clearShadow(p.id)
}

// clearShadow deletes the partition's log in Manager.shadows, and then the on-disk record of the move. applyMu is held.
func (m *Manager) clearShadow(id kafkaproto.TopicPartition) error {
	d := m.shadows[id]
	if d == nil {
		return nil
	}
	if d.hasLog(id) {
		if err := deleteDurably(d, id); err != nil {
			return err
		}
	}
	for _, o := range m.dirs {
		if o.Failed() != nil {
			continue
		}
		if err := o.Directory.EndMove(id); err != nil {
			return err
		}
	}
	delete(m.shadows, id)
	return nil
}

// resumeMoves continues the moves that an earlier process began. applyMu is held.
func (m *Manager) resumeMoves() {
	for _, id := range slices.SortedFunc(maps.Keys(m.shadows), kafkaproto.TopicPartition.Compare) {
		p, err := m.Partition(id)
		if d := m.shadows[id]; err == nil && d.Failed() == nil && p.Dir() != d {
			if err := m.resumeMove(p, d); err != nil && m.events.Offline != nil {
				m.events.Offline([]kafkaproto.TopicPartition{id}, err)
			}
		}
	}
}

func (p *Partition) moving() *move {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.move
}

// Moving returns the directory to which the replica is being moved, the size of the copy in bytes, and how many offsets are still to be
// copied. ok is false if it is not being moved.
func (p *Partition) Moving() (to *Dir, size, lag int64, ok bool) {
	v := p.moving()
	if v == nil {
		return nil, 0, 0, false
	}
	return v.to, v.log.Size(), max(0, int64(p.log().Ends().Next-v.log.Ends().Next)), true
}

package partition

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// move is the move of a replica to another directory. The log is copied there, as by a follower, and the copy then replaces the log.
type move struct {
	p     *Partition
	to    *Dir
	log   *log.Log      // the copy
	moved chan struct{} // receives a value when the ends of the partition's log have moved; has room for one
	ctx   context.Context
	stop  context.CancelFunc

	mu  sync.Mutex
	cut kafkaproto.Offset // offset to which the copy must be truncated, because the log was; else -1
}

// movers runs the moves. Each directory that logs are moved to has one goroutine, which copies one log after the other.
type movers struct {
	m *Manager

	mu      sync.Mutex // locked after all other locks
	waiting map[*Dir][]*move
	running map[*Dir]bool
	closed  bool
	ended   sync.WaitGroup
}

func (q *movers) add(v *move) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if q.waiting == nil {
		q.waiting, q.running = map[*Dir][]*move{}, map[*Dir]bool{}
	}
	q.waiting[v.to] = append(q.waiting[v.to], v)
	if !q.running[v.to] {
		q.running[v.to] = true
		q.ended.Go(func() { q.run(v.to) })
	}
}

// nextMove removes the next move to a directory from its queue. It returns nil if there is none, or after close.
func (q *movers) nextMove(d *Dir) *move {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.waiting[d]
	if q.closed || len(list) == 0 {
		q.running[d] = false
		return nil
	}
	q.waiting[d] = list[1:]
	return list[0]
}

func (q *movers) run(d *Dir) {
	for v := q.nextMove(d); v != nil; v = q.nextMove(d) {
		err := v.run()
		if err == nil || v.ctx.Err() != nil || d.Failed() != nil || v.p.Dir().Failed() != nil {
			continue
		}
		q.m.retrying("log_dir_move", err, append(v.p.logAttrs(), "dir", d.Path)...)
		if errors.Is(err, log.ErrCorrupt) || errors.Is(err, kafkaproto.ErrCorruptMessage) {
			q.m.suspects.add(v.p, v.log.Ends().Next)
		}
		env.Sleep(q.m.ctx, q.m.env.Clock, retryAfter)
		q.add(v)
	}
}

func (q *movers) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.ended.Wait()
}

// maxPreferred bounds the directories that are remembered for replicas that don't exist yet.
const maxPreferred = 10000

// MoveReplica begins to move the replica of a partition to another directory, which is given by its absolute path. If a move to a third
// directory is running, that one is cancelled first. If the replica is in the given directory already, nothing else happens. If this node
// has no replica yet, it will be created in that directory; a restart of the node forgets this.
//
// Errors, as in Kafka: LOG_DIR_NOT_FOUND, KAFKA_STORAGE_ERROR (the replica's directory or the given one is offline; if the log has to be
// copied, any directory), REPLICA_NOT_AVAILABLE (this node has no replica), INVALID_REPLICA_ASSIGNMENT (the directory is cordoned).
func (m *Manager) MoveReplica(topic string, id kafkaproto.PartitionID, path string) error {
	m.applying.Lock()
	defer m.applying.Unlock()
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
	t, known := m.image.Topic(topic)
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

// wanted is a replica that a client has chosen a directory for, before it exists.
type wanted struct {
	topic     string
	partition kafkaproto.PartitionID
}

// prefer remembers the directory for a replica that does not exist yet, and returns REPLICA_NOT_AVAILABLE. applying is held.
func (m *Manager) prefer(topic string, id kafkaproto.PartitionID, d *Dir) error {
	if len(m.wanted) < maxPreferred {
		m.wanted[wanted{topic, id}] = d
	}
	return kafkaproto.ErrReplicaNotAvailable
}

// preferred returns the directory that was chosen for a new replica, nil if none was.
func (s *step) preferred(id kafkaproto.TopicPartition) *Dir {
	if len(s.m.wanted) == 0 {
		return nil
	}
	t, ok := s.next.TopicByID(id.Topic)
	if !ok {
		return nil
	}
	w := wanted{t.Name, id.Partition}
	d := s.m.wanted[w]
	delete(s.m.wanted, w)
	return d
}

// beginMove creates an empty copy and begins to fill it. applying is held.
func (m *Manager) beginMove(p *Partition, to *Dir) error {
	if m.shadows[p.id] != nil {
		if err := m.clearShadow(p.id); err != nil {
			return err
		}
	}
	if to.holds(p.id) { // in quarantine
		if err := deleteForGood(to, p.id); err != nil {
			return err
		}
	}
	if err := to.Directory.BeginMove(p.id); err != nil {
		return err
	}
	m.shadows[p.id] = to
	return m.resumeMove(p, to)
}

// resumeMove begins to fill an existing copy. applying is held.
func (m *Manager) resumeMove(p *Partition, to *Dir) error {
	// The config has no retention: nothing may be deleted from the copy before it has replaced the log.
	cfg := log.LogConfig{Policy: p.topic.Load().log.Policy, FlushInterval: p.topic.Load().log.FlushInterval}
	l, err := to.Engine.CreateLog(p.id, cfg)
	if err != nil {
		return errors.Join(err, m.clearShadow(p.id))
	}
	if l.Ends().Start > p.log().Ends().Next { // the log now ends below the start of the copy, which an earlier process has begun
		if err = deleteForGood(to, p.id); err == nil {
			l, err = to.Engine.CreateLog(p.id, cfg)
		}
		if err != nil {
			return errors.Join(err, m.clearShadow(p.id))
		}
	}
	v := &move{p: p, to: to, log: l, moved: make(chan struct{}, 1), cut: kafkaproto.NoOffset}
	v.ctx, v.stop = context.WithCancel(m.ctx)
	p.mu.Lock()
	p.move = v
	p.mu.Unlock()
	m.movers.add(v)
	return nil
}

// endMove cancels the partition's move, if there is one, and deletes the copy. applying is held.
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

// clearShadow deletes the partition's log in Manager.shadows, and then the record of the move on disk. applying is held.
func (m *Manager) clearShadow(id kafkaproto.TopicPartition) error {
	d := m.shadows[id]
	if d == nil {
		return nil
	}
	if d.holds(id) {
		if err := deleteForGood(d, id); err != nil {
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

// resumeMoves continues the moves that an earlier process has begun. applying is held.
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

// truncate truncates the partition's log, and the copy if it is being moved.
func (p *Partition) truncate(t *log.Truncation) error {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.Gate.reset()
	}()
	if err := t.Apply(p.log()); err != nil {
		return err
	}
	if v := p.moving(); v != nil {
		end := p.log().Ends().Next
		v.mu.Lock()
		if v.cut < 0 || end < v.cut {
			v.cut = end
		}
		v.mu.Unlock()
		signalOne(v.moved)
	}
	return nil
}

package partition

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// retryAfter is the pause before the engine tries again what it could not do, for example because the disk was full.
const retryAfter = time.Second

// undone is what the engine could not do. Manager.applying guards it.
type undone struct {
	placed map[kafkaproto.TopicPartition]*Dir // logs that could not be opened, with their directories
	delete []kafkaproto.TopicPartition
	clear  []kafkaproto.TopicPartition // logs that were moved, but could not be deleted in the old directory
	aside  []strayLog
	timer  env.Timer // nil while nothing is undone
}

// openLater tries again later to open a log. It is not for logs of a failed directory: that one stays failed until the next start.
func (m *Manager) openLater(id kafkaproto.TopicPartition, d *Dir) {
	u := &m.undone
	if u.placed == nil {
		u.placed = make(map[kafkaproto.TopicPartition]*Dir)
	}
	u.placed[id] = d
	u.schedule(m)
}

// deleteLater tries again later to delete logs.
func (m *Manager) deleteLater(ids []kafkaproto.TopicPartition) {
	m.undone.delete = append(m.undone.delete, ids...)
	m.undone.schedule(m)
}

// strayLog is a log in a directory where this node has no replica.
type strayLog struct {
	dir *Dir
	id  kafkaproto.TopicPartition
}

// quarantineLater tries again later to quarantine a log.
func (m *Manager) quarantineLater(stray strayLog) {
	m.undone.aside = append(m.undone.aside, stray)
	m.undone.schedule(m)
}

// clearLater tries again later to delete the old copy of a log that was moved. If the old directory has failed, the next start deletes it.
func (m *Manager) clearLater(id kafkaproto.TopicPartition, err error) {
	if m.events.Offline != nil {
		m.events.Offline([]kafkaproto.TopicPartition{id}, kafkaproto.ErrKafkaStorageError.With("the replica was moved, but its old copy could not be deleted: %w", err))
	}
	if m.shadows[id].Failed() == nil {
		m.undone.clear = append(m.undone.clear, id)
		m.undone.schedule(m)
	}
}

func (u *undone) schedule(m *Manager) {
	if u.timer == nil {
		u.timer = m.env.Clock.AfterFunc(retryAfter, m.retry)
	}
}

// retry is called by the timer, and tries everything in undone again.
func (m *Manager) retry() {
	m.applying.Lock()
	defer m.applying.Unlock()
	u := m.undone
	m.undone = undone{placed: u.placed}
	if m.closed {
		return
	}
	s := newStep(m, m.image, controller.Changes{})
	for _, id := range slices.SortedFunc(maps.Keys(u.placed), kafkaproto.TopicPartition.Compare) {
		if t, ok := m.image.TopicByID(id.Topic); ok {
			s.topic(t)
		}
	}
	m.undone.placed = nil
	s.open()
	s.publish()
	s.follow()
	s.reportLost()
	s.deleteLogs(slices.DeleteFunc(u.delete, func(id kafkaproto.TopicPartition) bool {
		p, ok := m.image.Partition(id)
		return ok && hosts(p, m.nodeID) // it has come back
	}))
	for _, stray := range u.aside {
		if p, err := m.Partition(stray.id); err != nil || p.Dir() != stray.dir { // else a replica has come there meanwhile
			s.quarantine(stray.dir, stray.id)
		}
	}
	for _, id := range u.clear {
		if p, err := m.Partition(id); err == nil && p.moving() == nil {
			if err := m.clearShadow(id); err != nil {
				m.retrying("log_dir_move", err, p.logAttrs()...)
				m.clearLater(id, err)
			}
		}
	}
}

// retrying reports the failure of an operation that will be retried, unless a shutdown or a new leader epoch has ended it.
func (m *Manager) retrying(operation string, err error, attrs ...any) {
	if report := m.events.Retrying; report != nil && err != nil && m.ctx.Err() == nil && !errors.Is(err, errOver) {
		report(operation, err, attrs...)
	}
}

// logAttrs returns the slog attributes that name a partition.
func (p *Partition) logAttrs() []any {
	return []any{"topic", p.TopicName(), "partition", int32(p.id.Partition)}
}

package partition

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// retryAfter is the pause before a failed storage operation is retried, for example after the disk was full.
const retryAfter = time.Second

// pendingRetries holds the storage operations that have failed and will be retried. Manager.applyMu guards it.
type pendingRetries struct {
	open       map[kafkaproto.TopicPartition]*Dir // logs that could not be opened, with their directories
	delete     []kafkaproto.TopicPartition
	clear      []kafkaproto.TopicPartition // logs that were moved, but could not be deleted in the old directory
	quarantine []strayLog
}

// openLater schedules another attempt to open a log. It is not for logs in a failed directory, which stays offline
// until the next start.
func (m *Manager) openLater(id kafkaproto.TopicPartition, d *Dir) {
	u := &m.retries
	if u.open == nil {
		u.open = make(map[kafkaproto.TopicPartition]*Dir)
	}
	u.open[id] = d
	m.retrier.WakeAfter(retryAfter)
}

// deleteLater schedules another attempt to delete logs.
func (m *Manager) deleteLater(ids []kafkaproto.TopicPartition) {
	m.retries.delete = append(m.retries.delete, ids...)
	m.retrier.WakeAfter(retryAfter)
}

// strayLog is a log in a directory where this node has no replica.
type strayLog struct {
	dir *Dir
	id  kafkaproto.TopicPartition
}

// quarantineLater schedules another attempt to quarantine a log.
func (m *Manager) quarantineLater(stray strayLog) {
	m.retries.quarantine = append(m.retries.quarantine, stray)
	m.retrier.WakeAfter(retryAfter)
}

// clearLater schedules another attempt to delete the old log after a move. If the old directory has failed, the next
// start deletes it.
func (m *Manager) clearLater(id kafkaproto.TopicPartition, err error) {
	if m.events.Offline != nil {
		m.events.Offline([]kafkaproto.TopicPartition{id}, kafkaproto.ErrKafkaStorageError.With("the replica was moved, but its old copy could not be deleted: %w", err))
	}
	if m.shadows[id].Failed() == nil {
		m.retries.clear = append(m.retries.clear, id)
		m.retrier.WakeAfter(retryAfter)
	}
}

// retry retries all operations in m.retries.
func (m *Manager) retry() {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	u := m.retries
	m.retries = pendingRetries{open: u.open}
	s := newApplyStep(m, m.image.Load(), controller.Changes{})
	for _, id := range slices.SortedFunc(maps.Keys(u.open), kafkaproto.TopicPartition.Compare) {
		if t, ok := m.image.Load().TopicByID(id.Topic); ok {
			s.collectTopic(t)
		}
	}
	m.retries.open = nil
	s.open()
	s.publish()
	s.assignRoles()
	s.reportLost()
	s.deleteLogs(slices.DeleteFunc(u.delete, func(id kafkaproto.TopicPartition) bool {
		p, ok := m.image.Load().Partition(id)
		return ok && hasReplica(p, m.nodeID) // the replica was assigned to this node again
	}))
	for _, stray := range u.quarantine {
		if p, err := m.Partition(stray.id); err != nil || p.Dir() != stray.dir { // otherwise the directory has a replica again
			s.quarantine(stray.dir, stray.id)
		}
	}
	for _, id := range u.clear {
		if p, err := m.Partition(id); err == nil && p.moving() == nil {
			if err := m.clearShadow(id); err != nil {
				m.reportRetry("log_dir_move", err, p.logAttrs()...)
				m.clearLater(id, err)
			}
		}
	}
}

// reportRetry reports the failure of an operation that will be retried. It does nothing if err is nil, or if a shutdown
// or a new leader epoch has ended the operation.
func (m *Manager) reportRetry(operation string, err error, attrs ...any) {
	if report := m.events.Retrying; report != nil && err != nil && m.ctx.Err() == nil && !errors.Is(err, errEpochChanged) {
		report(operation, err, attrs...)
	}
}

// logAttrs returns the slog attributes that name a partition.
func (p *Partition) logAttrs() []any {
	return []any{"topic", p.TopicName(), "partition", int32(p.id.Partition)}
}

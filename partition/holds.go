package partition

import (
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/cleanup"
)

// The holds that other packages keep.
type (
	BackupHold      = cleanup.BackupHold
	CompactionGrant = cleanup.CompactionGrant
)

// replicaChecker decides for compaction whether tombstones and transaction markers may expire. It uses the metadata,
// which followers have too, because any of them may be the leader when a lagging replica returns.
type replicaChecker struct{ m *Manager }

// FullyReplicated implements log.ReplicaChecker. A copy in another log directory counts as a lagging replica.
func (c replicaChecker) FullyReplicated(id kafkaproto.TopicPartition) bool {
	image := c.m.image.Load()
	if p, err := c.m.Partition(id); err != nil || p.moving() != nil {
		return false
	}
	p, ok := image.Partition(id)
	return ok && len(p.ISR) == len(p.Replicas)
}

// TombstoneLimit implements log.TombstoneLimiter.
func (c replicaChecker) TombstoneLimit(id kafkaproto.TopicPartition) kafkaproto.Offset {
	p, err := c.m.Partition(id)
	if err != nil {
		return 0
	}
	return p.Holds.TombstoneLimit(c.m.image.Load())
}

// CompactionLimit implements log.CompactionLimiter.
func (c replicaChecker) CompactionLimit(id kafkaproto.TopicPartition) kafkaproto.Offset {
	p, err := c.m.Partition(id)
	if err != nil {
		return 0
	}
	return p.Holds.CompactionLimit()
}

// holdCleanup makes a topic's retention wait for its Iceberg table, or else for the backup.
func (m *Manager) holdCleanup(t *topicSettings) {
	table := t.iceberg && !t.log.Tiered // local retention loses no record
	if table || m.holds.BackupInterval > 0 {
		t.log.Hold = cleanupHold{m, table}
	}
	if m.holds.BackupInterval > 0 && !t.iceberg {
		t.log.HoldBytes = math.MaxInt64 // the backup's hold is limited by time
	}
}

// cleanupHold implements log.CleanupHold.
type cleanupHold struct {
	m     *Manager
	table bool
}

func (h cleanupHold) HeldFrom(id kafkaproto.TopicPartition) kafkaproto.Offset {
	p, err := h.m.Partition(id)
	if err != nil {
		return 0
	}
	if h.table { // with a lower offset, the log could exceed HoldBytes, and lose the table's hold
		return p.Holds.Table.FirstHeld(p.log())
	}
	return p.Holds.BackupRetentionLimit()
}

// HoldForBackup begins the hold of a round that is due, and returns the node's partitions in the order in which to read them. Nothing waits
// for the hold after the time expires. The caller must call End.
func (m *Manager) HoldForBackup(due, expires time.Time) (*BackupHold, []*Partition) {
	hold := m.holds.HoldForBackup(due, expires)
	var byOrder [4][]*Partition
	for _, p := range m.Partitions() {
		order := p.Holds.BackupOrder()
		byOrder[order] = append(byOrder[order], p)
	}
	return hold, slices.Concat(byOrder[:]...)
}

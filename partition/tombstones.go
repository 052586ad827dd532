package partition

import "github.com/streambus/streambus/kafkaproto"

// replicaChecker tells compaction whether tombstones and transaction markers may expire. It reads the metadata, which followers have too:
// any of them may be the leader when a lagging replica returns.
type replicaChecker struct{ m *Manager }

// FullyReplicated implements log.ReplicaChecker. A copy in another log directory counts as a lagging replica.
func (c replicaChecker) FullyReplicated(id kafkaproto.TopicPartition) bool {
	if p, err := c.m.Partition(id); err != nil || p.moving() != nil {
		return false
	}
	c.m.mu.RLock()
	defer c.m.mu.RUnlock()
	p, ok := c.m.image.Partition(id)
	return ok && len(p.ISR) == len(p.Replicas)
}

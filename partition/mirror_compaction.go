package partition

import "github.com/streambus/streambus/kafkaproto"

// CompactionGrant allows a replica of a mirror to compact the records that it had at one point in time. Configs reach a
// mirror later than records, so it could otherwise compact records that were written after the source disabled
// compaction. A link first obtains the grant, then reads the source's configs, and confirms the grant if they match.
type CompactionGrant struct {
	p     *Partition
	below kafkaproto.Offset
}

// PendingCompaction returns a grant for the replica's stable records, or false if it needs none.
func (p *Partition) PendingCompaction() (CompactionGrant, bool) {
	if !p.topic.Load().needsCompactionGrant() {
		return CompactionGrant{}, false
	}
	l := p.log()
	stable := l.LastStable(l.HighWatermark())
	return CompactionGrant{p, stable}, int64(stable) != p.compactable.Load()
}

// Confirm allows the compaction.
func (g CompactionGrant) Confirm() { g.p.compactable.Store(int64(g.below)) }

// needsCompactionGrant reports whether the topic is a compacted mirror. Internal topics are always compacted, so they
// need no grant.
func (t *topicSettings) needsCompactionGrant() bool {
	return t.mirror && t.log.Compact && !kafkaproto.InternalTopic(t.name)
}

// CompactionLimit implements log.CompactionLimiter.
func (c replicaChecker) CompactionLimit(id kafkaproto.TopicPartition) kafkaproto.Offset {
	p, err := c.m.Partition(id)
	if err != nil {
		return 0
	}
	switch t := p.topic.Load(); {
	case !t.log.Compact: // the cleaner has read the previous config
		return 0
	case t.needsCompactionGrant():
		return min(kafkaproto.Offset(p.compactable.Load()), p.backupCompactionLimit())
	}
	return p.backupCompactionLimit()
}

package partition

import "github.com/streambus/streambus/kafkaproto"

// Leads reports whether this node leads the partition.
//
// Deprecated: Use the Leading field of [Partition.Status].
func (p *Partition) Leads() bool { return p.Status().Leading }

// LacksSuccessor reports whether this node leads the partition, and all its in-sync followers are so far behind that a shutdown would
// probably lose acks=1 records.
//
// Deprecated: Use [Manager.Backlogs].
func (p *Partition) LacksSuccessor() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isrState != nil && p.allFarBehind(p.followersInSync())
}

// Deprecated: Use [Partition.Precedes].
func Precedes(p, q *Partition) bool { return p.Precedes(q) }

// Deprecated: Use [Partition.PendingCompaction].
func PendingCompaction(p *Partition) (CompactionGrant, bool) { return p.PendingCompaction() }

// Deprecated: Use [Partition.Span].
func SpanOf(p *Partition) (Span, error) { return p.Span() }

// Deprecated: Use [Partition.MayHaveExpired].
func MayHaveExpired(p *Partition, from kafkaproto.Offset, since kafkaproto.Timestamp) bool {
	return p.MayHaveExpired(from, since)
}

// Deprecated: Use [Partition.EpochBelow].
func EpochBelow(p *Partition, end kafkaproto.Offset) kafkaproto.LeaderEpoch { return p.EpochBelow(end) }

// Deprecated: Use [Partition.FindUnread].
func FindUnread(p *Partition, from, high kafkaproto.Offset) (Unread, error) {
	return p.FindUnread(from, high)
}

// Deprecated: Use [InlineResult].
type InlineAnswer = InlineResult

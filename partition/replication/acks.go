package replication

import (
	"slices"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// The values of a produce request's acks.
const (
	AcksNone   int16 = 0
	AcksLeader int16 = 1
	AcksAll    int16 = -1
)

// Admit returns nil if the leader may accept an append with these acks. It returns INVALID_REQUIRED_ACKS for an unknown
// value, and NOT_ENOUGH_REPLICAS for acks=all if the ISR has fewer members than min.insync.replicas.
func (l *Leader) Admit(acks int16) error {
	switch acks {
	case AcksNone, AcksLeader:
		return nil
	case AcksAll:
		if l.underMinInSync() {
			return kafkaproto.ErrNotEnoughReplicas.With("the ISR has %d members, min.insync.replicas is %d", l.isrSize, l.MinInSync())
		}
		return nil
	default:
		return kafkaproto.ErrInvalidRequiredAcks.With("acks must be -1, 0 or 1, not %d", acks)
	}
}

// Target returns the offset up to which appends with these acks may be acknowledged now. An append is complete when the
// offset after its last record is at or below Target. Together with Outcome, this is Kafka's
// Partition.checkEnoughReplicasReachOffset. The caller does not use Target for acks=0.
//
// For acks=1, Target is the leader's own counted offset (Leader.End). For acks=all, it is the lower of two offsets:
//
//   - The high watermark, because only committed records may be acknowledged.
//   - The lowest counted offset in the ISR. This is usually at or above the high watermark. But the high watermark
//     never falls, so it can be ahead after the rules have become stricter, or while a member has not yet fetched from
//     this leader.
//
// For example, a topic with the flush policy "interval" has the high watermark 100, and its ISR has synced up to 80.
// The topic changes to "always", and a producer then retries the batch at offset 90. The batch stays visible to
// consumers, but the acknowledgement now promises durability. Target is 80, so the retry waits for the next sync.
func (l *Leader) Target(acks int16) kafkaproto.Offset {
	if acks == AcksAll {
		if planted.Is(planted.AcksBeforeFlush) {
			return l.lowestWritten()
		}
		return min(l.highWatermark, l.isrEnd)
	}
	return l.End()
}

// Outcome returns the error for an append with these acks that has reached its Target: NOT_ENOUGH_REPLICAS_AFTER_APPEND
// if the ISR has shrunk below min.insync.replicas since Admit, and otherwise nil. The records stay in the log in either
// case.
func (l *Leader) Outcome(acks int16) error {
	if acks == AcksAll && l.underMinInSync() {
		return kafkaproto.ErrNotEnoughReplicasAfterAppend
	}
	return nil
}

// lowestWritten is used only by the injected bug planted.AcksBeforeFlush.
func (l *Leader) lowestWritten() kafkaproto.Offset {
	written := Leader{replicas: slices.Clone(l.replicas)}
	for i := range written.replicas {
		p := &written.replicas[i].positions
		p.InFile = kafkaproto.InFileOffset(p.Queued)
	}
	return written.lowestEnd(true)
}

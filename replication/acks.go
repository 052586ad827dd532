package replication

import (
	"slices"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// The values of a produce request's acks.
const (
	AcksNone   int16 = 0
	AcksLeader int16 = 1
	AcksAll    int16 = -1
)

// Admit returns nil if an append with these acks may begin. The error is INVALID_REQUIRED_ACKS for an unknown value, and
// NOT_ENOUGH_REPLICAS for acks=all if the ISR has fewer members than min.insync.replicas.
func (l *Leader) Admit(acks int16) error {
	switch acks {
	case AcksNone, AcksLeader:
		return nil
	case AcksAll:
		if l.underMinInSync() {
			return kafkaproto.ErrNotEnoughReplicas.With("the ISR has %d members, min.insync.replicas is %d", l.inSync, l.rules.MinInSync)
		}
		return nil
	default:
		return kafkaproto.ErrInvalidRequiredAcks.With("acks must be -1, 0 or 1, not %d", acks)
	}
}

// Target returns the offset up to which appends with these acks may be answered now: those whose next offset is at or below it. For acks=1
// it is the leader's own end (Leader.End). For acks=all it is the high watermark, or the lowest end in the ISR if that is
// lower. The two differ when a topic has just become durable: a retry of a record that was visible before is then answered only when the
// record is flushed. The caller answers acks=0 without asking.
func (l *Leader) Target(acks int16) kafkaproto.Offset {
	if acks == AcksAll {
		if planted.Is(planted.AcksBeforeFlush) {
			return l.lowestWritten()
		}
		return min(l.high, l.isrEnd)
	}
	return l.End()
}

// Outcome returns the error for an append with these acks that has reached its target: NOT_ENOUGH_REPLICAS_AFTER_APPEND if
// the ISR has shrunk below min.insync.replicas meanwhile. The records stay in either case.
func (l *Leader) Outcome(acks int16) error {
	if acks == AcksAll && l.underMinInSync() {
		return kafkaproto.ErrNotEnoughReplicasAfterAppend
	}
	return nil
}

// lowestWritten serves planted.AcksBeforeFlush only.
func (l *Leader) lowestWritten() kafkaproto.Offset {
	queued := Leader{replicas: slices.Clone(l.replicas)}
	for i := range queued.replicas {
		p := &queued.replicas[i].positions
		p.InFile = kafkaproto.InFileOffset(p.Queued)
	}
	return queued.lowestEnd(true)
}

package replication

// The flush policy "adaptive"
//
// Under "adaptive", a partition has the rules of "always" (Rules.Durable), with one exception: while replication protects a record, it
// counts once it is in the file, and each replica syncs it shortly afterwards. The idea is SAUCR's (Alagappan et al., OSDI 2018).
//
// Invariants:
//
//  1. When the high watermark passes a record, every member of the maximal ISR has synced it, or every member has it in its file and the
//     members span three racks. So losing it takes three racks that each fail before their sync.
//  2. The high watermark passes a transaction's batch or marker only when every member has synced it. So a loss never affects a
//     transaction, nor any record that precedes one.
//  3. The same holds for the records of earlier leader epochs. Unsynced committed records therefore belong to one epoch, and a replica
//     that loses them is left with a prefix of the other logs. The longest log is the most complete one.
//  4. A replica joins the ISR only when it has synced all committed records, as under "always" (followerProgress.hasCommitted).
//  5. Unsynced records count only while the maximal ISR equals the partition's protectors, which the controller has committed.
//  6. The protectors change only when the whole ISR has synced all committed records (Leader.Settled).
//  7. A protector that has crashed leads only after its log has been compared with that of a candidate that is no protector, or with
//     the logs of all protectors (controller/protectors.go). So a record survives if any of them has synced it.
//
// None depends on a follower's metadata, nor on how soon a failure is detected: a member that has failed stops the high watermark until
// it has left the ISR, and the rule is evaluated again before the high watermark moves. For example, with one broker per rack:
//
//	event                         ISR      in file      flushed      high watermark
//	100-109 are replicated        [1 2 3]  110 110 110  100 100 100  110
//	3 fails, 110-119 are written  [1 2 3]  120 120 110  100 100 100  110
//	3 leaves the ISR              [1 2]    120 120      100 100      110   1 and 2 sync at once
//	the syncs end                 [1 2]    120 120      120 120      120   1 clears the protectors

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	protectingRacks = 3
	// maxSyncLag is how long a member may take to report a record as synced. After that it counts as failed, although it is still in the
	// ISR, which limits the records at risk behind a slow disk, and those with acks=1 behind a silent member.
	maxSyncLag = 250 * time.Millisecond
)

// Protects reports whether replicas on these brokers protect a record that none of them has synced. rackOf returns "" for a broker
// without a rack, which may share its power supply with any other.
func Protects(brokers []int32, rackOf func(broker int32) string) bool {
	racks := make([]string, 0, protectingRacks)
	for _, id := range brokers {
		if rack := rackOf(id); rack != "" && !slices.Contains(racks, rack) {
			racks = append(racks, rack)
		}
	}
	return len(racks) >= protectingRacks || planted.Is(planted.FallbackTooLate) && len(racks) > 1
}

// reliance is the state of a leader that may count unsynced records.
type reliance struct {
	members   []int32
	active    bool              // unsynced records count now
	now       time.Time         // see Leader.SetTime
	syncs     flushTimer        // from the leader's write until all members have synced it
	requested kafkaproto.Offset // the leader's written position when TakeSyncRequest last returned true
}

// RelyOn lets unsynced records count while members, which satisfy Protects, are the maximal ISR. With nil, only synced records count
// again. It reports whether the high watermark advanced.
func (l *Leader) RelyOn(members []int32, now time.Time) bool {
	switch {
	case members == nil:
		l.reliance = nil
	case l.reliance == nil:
		l.reliance = &reliance{members: members, now: now}
	default:
		l.reliance.members = members
	}
	return l.advance()
}

// Relies reports whether the last call of RelyOn had members.
func (l *Leader) Relies() bool { return l.reliance != nil }

// Settled reports whether the protectors may change: the leader does not rely on them, and every member of the ISR has reached all
// records that it or an earlier leader may have committed. Under a durable policy, they have synced them.
func (l *Leader) Settled() bool {
	return l.reliance == nil && (l.isrEnd >= max(l.highWatermark, l.epochStart) || planted.Is(planted.ProtectorsReplacedEarly))
}

// ProposeProtectors marks a proposal as in flight that changes only the protectors. No other may be in flight. The leader must be
// Settled, and must not call RelyOn with members before the partition epoch has advanced, because the proposal may arrive late.
//
// The proposal needs no broker epochs: the registration of a member changes the partition epoch.
func (s *ISR) ProposeProtectors(protectors []int32) {
	s.pending = &Proposal{LeaderEpoch: s.decided.Epoch, PartitionEpoch: s.decided.PartitionEpoch, Protectors: protectors}
	for _, id := range s.decided.ISR {
		s.pending.ISR = append(s.pending.ISR, ISRMember{id, AnyBrokerEpoch})
	}
}

// SetTime must precede ReportPositions. It calls now only if the leader needs the time.
func (l *Leader) SetTime(now func() time.Time) {
	if l.reliance != nil {
		l.reliance.now = now()
	}
}

// BeginTransactional must precede the append of a transactional batch or a marker, because followers may report the batch before its
// offset is known here. Only synced records count until EndTransactional.
func (l *Leader) BeginTransactional() {
	l.appending++
	l.updateReliance()
}

// EndTransactional follows that append. next is the offset after its records, or 0 if it has failed. Only synced records count until all
// members have synced up to there.
func (l *Leader) EndTransactional(next kafkaproto.Offset) {
	l.appending--
	if !planted.Is(planted.TransactionUnsynced) {
		l.syncUpTo = max(l.syncUpTo, next)
	}
}

// TakeSyncRequest reports whether the replicas must be told to sync now: they defer their syncs, but the leader waits for them. It
// returns true once for each written position.
func (l *Leader) TakeSyncRequest() bool {
	r := l.reliance
	if r == nil || r.active || r.requested == l.written() {
		return false
	}
	r.requested = l.written()
	return true
}

// updateReliance decides whether unsynced records count.
func (l *Leader) updateReliance() {
	r := l.reliance
	if r == nil {
		return
	}
	synced, counted, present := l.written(), 0, 0
	for i := range l.replicas {
		member := &l.replicas[i]
		if member.inSync || member.joining {
			counted++
			synced = min(synced, kafkaproto.Offset(member.positions.Durable))
		}
		if member.inSync && slices.Contains(r.members, member.id) {
			present++
		}
	}
	r.syncs.observe(r.now, l.written(), synced)
	lagging := r.syncs.took > maxSyncLag || !r.syncs.since.IsZero() && r.now.Sub(r.syncs.since) > maxSyncLag
	r.active = present == len(r.members) && counted == present && !lagging && l.appending == 0 && synced >= l.syncUpTo
}

// written returns the leader's own written position.
func (l *Leader) written() kafkaproto.Offset {
	if own := l.find(l.self); own != nil {
		return kafkaproto.Offset(own.positions.Queued)
	}
	return kafkaproto.NoOffset
}

package replication

import (
	"slices"

	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Ends holds the written and the flushed position of a follower's own log. Flushed never
// exceeds Written. A leader also needs the in-file position, so it takes kafkaproto.Positions.
type Ends struct {
	Written kafkaproto.Offset
	Flushed kafkaproto.Offset
}

// unknownPositions are the positions of a replica that has not fetched in the current leader epoch.
var unknownPositions = kafkaproto.Positions{Queued: -1, InFile: -1, Durable: -1}

// countedOffset returns a replica's counted offset: the offset below which its records count for acknowledgements and
// the high watermark. That is the flushed position under the flush policy "always", and otherwise the in-file position,
// which equals Kafka's log end offset.
//
// The written position never counts, because written records may exist only in the memory of the process and would not
// survive kill -9. No other function chooses between the positions.
func countedOffset(p kafkaproto.Positions, durable bool) kafkaproto.Offset {
	if durable {
		return kafkaproto.Offset(p.Durable)
	}
	return kafkaproto.Offset(p.InFile)
}

// Rules are the settings of a topic that decide when a record is committed.
type Rules struct {
	// Durable is set under the flush policy "always", where a record counts for a replica once it is synced there.
	// Under "interval" and "never", as in Kafka, it counts once it is in the file. It is also set under "adaptive",
	// whose exception is Leader.RelyOn.
	Durable bool
	// MinInSync is min.insync.replicas. Leader.MinInSync applies it to the partition.
	MinInSync minisr.Setting
}

// Assignment is the leader epoch, the replicas and the ISR of a partition, as the controller has decided them.
type Assignment struct {
	Epoch    kafkaproto.LeaderEpoch
	Replicas []int32
	ISR      []int32
	History  minisr.History
}

// Start is the state of a replica when it becomes the leader of an epoch.
type Start struct {
	Self int32
	Assignment
	Rules
	// Positions are the positions of the leader's own log. Next is the offset that the first record of the epoch will
	// get.
	Positions kafkaproto.Positions
	Next      kafkaproto.Offset
	// LogStart is the log start offset. KnownHighWatermark is the last high watermark that the replica knew, or -1.
	LogStart           kafkaproto.Offset
	KnownHighWatermark kafkaproto.Offset
	// Held keeps the high watermark at the known one until Leader.Release (held.go).
	Held bool
}

// replica is what the leader knows about one of the partition's replicas, including its own.
type replica struct {
	id        int32
	inSync    bool
	joining   bool // not in the ISR, but the high watermark waits for it; see CountToo
	positions kafkaproto.Positions
	start     kafkaproto.Offset // its log start offset; -1 until it is reported in this epoch
	maxStart  kafkaproto.Offset // the highest log start offset that it has reported
	offer     Offer             // the offsets that it serves to consumers (nearest.go)
}

// Leader is the state of a partition's leader in one leader epoch. It tracks the positions of all replicas, and derives
// the high watermark from them (advance). The zero value has no replicas. A Leader is not safe for concurrent use.
type Leader struct {
	self          int32
	epoch         kafkaproto.LeaderEpoch
	epochStart    kafkaproto.Offset
	rules         Rules
	history       minisr.History
	isrSize       int32
	held          bool
	highWatermark kafkaproto.Offset // never falls
	isrEnd        kafkaproto.Offset // the lowest counted offset in the ISR; may fall when the ISR or the rules change
	replicas      []replica

	// These are for the flush policy "adaptive" (adaptive.go).
	reliance  *reliance
	syncUpTo  kafkaproto.Offset // the records below it count only when they are synced
	appending int32             // transactional appends whose offsets are not known yet
}

// Lead starts a leader epoch. If the leader is the only member of the ISR and min.insync.replicas allows it, the high
// watermark starts at the leader's own counted offset. Otherwise it starts at the last high watermark that the replica
// knew. It advances once all other members have fetched in this epoch, because their positions are unknown until then.
func Lead(s Start) Leader {
	l := Leader{self: s.Self, epoch: s.Epoch, epochStart: s.Next, syncUpTo: s.Next, rules: s.Rules, held: s.Held}
	l.setReplicas(s.Assignment)
	if own := l.find(s.Self); own != nil {
		own.positions = s.Positions
	}
	// The known high watermark may be above the log end offset, after a crash that lost unflushed records. It may be
	// below the log start offset, because it is checkpointed only periodically. Within those bounds it applies even if
	// the records are not flushed, because consumers have seen them.
	l.highWatermark = max(min(s.KnownHighWatermark, kafkaproto.Offset(s.Positions.Queued)), s.LogStart)
	l.advance()
	return l
}

// Assign changes the replicas and the ISR within the epoch, and reports whether the high watermark advanced.
func (l *Leader) Assign(a Assignment) bool {
	l.setReplicas(a)
	return l.advance()
}

// Configure changes the rules, and reports whether the high watermark advanced. Stricter rules do not lower it: visible
// records stay visible.
func (l *Leader) Configure(r Rules) bool {
	l.rules = r
	return l.advance()
}

// CountToo sets the replicas outside the ISR for which the high watermark also waits (ISR.CountedToo). They are about
// to join the ISR, or may have joined without the leader knowing it yet. They never count towards min.insync.replicas.
// Each call replaces the previous set, so the high watermark may advance. CountToo reports whether it did.
//
// When the ISR changes, call Assign first. Otherwise a replica that has just joined would be in neither set between the
// two calls, and the high watermark could pass it.
func (l *Leader) CountToo(ids []int32) bool {
	for i := range l.replicas {
		r := &l.replicas[i]
		r.joining = slices.Contains(ids, r.id)
	}
	return l.advance()
}

// Forget resets a follower's positions to unknown. The caller uses it when the follower's broker has registered again,
// because its log may have become shorter.
func (l *Leader) Forget(id int32) {
	if r := l.find(id); r != nil && id != l.self {
		r.positions, r.start, r.offer = unknownPositions, kafkaproto.NoOffset, Offer{}
		l.isrEnd = l.lowestEnd(false)
	}
}

// ReportPositions records the positions of a replica, which may be the leader itself, and reports whether the high
// watermark advanced. Reports may arrive out of order, so it ignores positions below the known ones. It also ignores
// brokers that have no replica of the partition.
func (l *Leader) ReportPositions(id int32, p kafkaproto.Positions) bool {
	r := l.find(id)
	if r == nil {
		return false
	}
	known := r.positions
	r.positions = kafkaproto.Positions{
		Queued: max(known.Queued, p.Queued), InFile: max(known.InFile, p.InFile), Durable: max(known.Durable, p.Durable),
	}.Ordered()
	return (r.inSync || r.joining) && l.advance()
}

// ReportStart records a follower's log start offset, and reports whether it is the first or the highest so far. After a
// follower has changed its fetch session, two of its fetches may be waiting with different offsets. If every change
// returned true, they would wake each other forever.
func (l *Leader) ReportStart(id int32, start kafkaproto.Offset) bool {
	r := l.find(id)
	if r == nil || r.start == start {
		return false
	}
	rose := r.start == kafkaproto.NoOffset || start > r.maxStart
	if r.start = start; rose {
		r.maxStart = start
	}
	return rose
}

// LowWatermark returns the lowest log start offset among the leader (own) and the live followers. No replica that may
// become the next leader has records below it. It is -1 until all of these followers have reported their log start
// offset in this epoch.
func (l *Leader) LowWatermark(own kafkaproto.Offset, alive func(id int32) bool) kafkaproto.Offset {
	low := own
	for i := range l.replicas {
		if r := &l.replicas[i]; r.id != l.self && r.start < low && alive(r.id) {
			low = r.start
		}
	}
	return low
}

// HighWatermark returns the high watermark: consumers see the records below it. It never falls within a leader epoch.
func (l *Leader) HighWatermark() kafkaproto.Offset { return l.highWatermark }

// ReplicatedEnd returns the offset below which every replica that may be in the ISR has all records. Unlike the high watermark, it does
// not depend on min.insync.replicas.
func (l *Leader) ReplicatedEnd() kafkaproto.Offset { return max(l.highWatermark, l.lowestEnd(true)) }

// EndOf returns the offset below which a member of the ISR or ELR has all records.
func (l *Leader) EndOf(id int32) kafkaproto.Offset {
	if r := l.find(id); r != nil {
		return max(l.highWatermark, l.countedEnd(r.positions))
	}
	return kafkaproto.NoOffset
}

// Epoch returns the leader epoch.
func (l *Leader) Epoch() kafkaproto.LeaderEpoch { return l.epoch }

// EpochStart returns the start offset of the leader epoch, which is the log end offset at the time that the epoch
// began.
func (l *Leader) EpochStart() kafkaproto.Offset { return l.epochStart }

// CaughtUp reports whether the high watermark has reached the start offset of the epoch. Until then, consumers may have
// seen a higher one from an earlier leader, so ListOffsets for the latest offset fails with OFFSET_NOT_AVAILABLE
// (KIP-207). After a restart, this also applies to a leader that is the only member of the ISR: the records that
// recovery finds at the end of the log count as durable only after a sync.
func (l *Leader) CaughtUp() bool {
	return l.highWatermark >= l.epochStart || planted.Is(planted.LatestTooEarly)
}

// Follows reports whether the broker is a follower: it has a replica of the partition and is not the leader.
func (l *Leader) Follows(id int32) bool { return id != l.self && l.find(id) != nil }

// End returns the leader's own counted offset: its flushed position if the topic is durable, and otherwise its in-file
// position.
func (l *Leader) End() kafkaproto.Offset {
	if own := l.find(l.self); own != nil {
		return l.countedEnd(own.positions)
	}
	return kafkaproto.NoOffset
}

// Durable reports whether only synced records count at present, on the leader and on the followers.
func (l *Leader) Durable() bool { return l.rules.Durable && (l.reliance == nil || !l.reliance.active) }

// countedEnd returns the counted offset of any replica under the leader's rules.
func (l *Leader) countedEnd(p kafkaproto.Positions) kafkaproto.Offset {
	if planted.Is(planted.HighFromWritten) {
		return kafkaproto.Offset(p.Queued)
	}
	return countedOffset(p, l.Durable())
}

func (l *Leader) find(id int32) *replica {
	for i := range l.replicas {
		if l.replicas[i].id == id {
			return &l.replicas[i]
		}
	}
	return nil
}

// setReplicas replaces the replicas and the ISR. Replicas that remain assigned keep their positions.
func (l *Leader) setReplicas(a Assignment) {
	next := make([]replica, 0, len(a.Replicas))
	l.isrSize = 0
	l.history = a.History
	for _, id := range a.Replicas {
		r := replica{id: id, inSync: slices.Contains(a.ISR, id), positions: unknownPositions, start: kafkaproto.NoOffset}
		if known := l.find(id); known != nil {
			r.positions, r.joining, r.start, r.offer = known.positions, known.joining, known.start, known.offer
		}
		if r.inSync {
			l.isrSize++
		}
		next = append(next, r)
	}
	l.replicas = next
}

// advance raises the high watermark if it can, and reports whether it did. It corresponds to Kafka's
// Partition.maybeIncrementLeaderHW.
//
// The new high watermark is the lowest counted offset among the ISR and the replicas of CountToo, because the
// controller may elect any of them. A replica that has not fetched in this epoch has the offset -1, and so blocks it.
// The high watermark stays unchanged in two cases:
//
//   - The new value is not higher. Consumers may have read up to the current one, so it must not fall when a replica
//     that is further behind starts to count, or when the rules become stricter.
//   - The ISR has fewer members than min.insync.replicas. Records on so few replicas are not committed, even with
//     acks=1. This also guarantees that the replicas that leave such an ISR still have all committed records, which
//     makes them eligible leader replicas (ELR, KIP-966).
//
// For example:
//
//	replica               written  in file   flushed
//	1 (leader)            120      120       110
//	2 (in the ISR)        120      115       100
//	3 (about to join)     105      105       90
//
// Under the flush policy "always", the high watermark advances to 90, or to 100 if replica 3 stops counting. Under
// "interval" or "never", it advances to 105, or to 115 without replica 3.
func (l *Leader) advance() bool {
	l.updateReliance()
	l.isrEnd = l.lowestEnd(false)
	to := l.lowestEnd(true)
	if to <= l.highWatermark || l.held || l.underMinInSync() {
		return false
	}
	l.highWatermark = to
	return true
}

// lowestEnd returns the lowest counted offset in the ISR. If includeJoining is set, it also considers the replicas of
// CountToo. The result is -1 if there are no such replicas, or if the position of one is unknown.
func (l *Leader) lowestEnd(includeJoining bool) kafkaproto.Offset {
	lowest, found := kafkaproto.NoOffset, false
	for i := range l.replicas {
		r := &l.replicas[i]
		if !r.inSync && !(includeJoining && r.joining) {
			continue
		}
		if end := l.countedEnd(r.positions); !found || end < lowest {
			lowest, found = end, true
		}
	}
	return lowest
}

// MinInSync returns the partition's effective minimum ISR.
func (l *Leader) MinInSync() int { return l.rules.MinInSync.Effective(len(l.replicas), l.history) }

func (l *Leader) underMinInSync() bool { return int(l.isrSize) < l.MinInSync() }

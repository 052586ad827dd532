package replication

import (
	"slices"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Ends are the queued position and the durable position of a follower's own log. Flushed never exceeds Written. A leader needs the
// position between them too, so it takes kafkaproto.Positions.
type Ends struct {
	Written kafkaproto.Offset
	Flushed kafkaproto.Offset
}

// unknownPositions are those of a replica that has not fetched in the leader's epoch.
var unknownPositions = kafkaproto.Positions{Queued: -1, InFile: -1, Durable: -1}

// counted returns the offset up to which a replica's records count for acknowledgements and the high watermark. This is the only place
// that chooses between the positions. The queued one never counts, because it may not survive kill -9.
func counted(p kafkaproto.Positions, durable bool) kafkaproto.Offset {
	if durable {
		return kafkaproto.Offset(p.Durable)
	}
	return kafkaproto.Offset(p.InFile)
}

// Rules are the settings of a topic that decide when a record is committed.
type Rules struct {
	// Durable is set under the flush policy `always`: a record counts for a replica when it is durable there. Under `interval` and
	// `never`, and in Kafka, it counts when it is in the file.
	Durable bool
	// MinInSync is min.insync.replicas. As in Kafka, a number above that of the replicas means all replicas.
	MinInSync int
}

// Assignment is the controller's decision on a partition's replicas.
type Assignment struct {
	Epoch    kafkaproto.LeaderEpoch
	Replicas []int32
	ISR      []int32
}

// Start is the state of a replica when it becomes the leader of an epoch.
type Start struct {
	Self int32
	Assignment
	Rules
	// Positions are those of its own log, Next is the offset that the epoch's first record will get.
	Positions kafkaproto.Positions
	Next      kafkaproto.Offset
	// LogStart is the log start offset, KnownHighWatermark the last high watermark that it knew, or -1.
	LogStart           kafkaproto.Offset
	KnownHighWatermark kafkaproto.Offset

	// Deprecated: Use Positions.
	Own Ends
}

// replica is what the leader knows about one of the partition's replicas, including its own.
type replica struct {
	id        int32
	inSync    bool
	countsToo bool // the high watermark waits for it, though it is not in the ISR; see CountToo
	positions kafkaproto.Positions
	start     kafkaproto.Offset // its log start offset; -1: not reported in this epoch
	maxStart  kafkaproto.Offset // the highest that it has reported
	offer     Offer
}

// Leader is the state of a partition's leader in one leader epoch. The zero value has no replicas. It is not safe for concurrent use.
type Leader struct {
	self       int32
	epoch      kafkaproto.LeaderEpoch
	epochStart kafkaproto.Offset
	rules      Rules
	inSync     int32
	high       kafkaproto.Offset // never falls
	isrEnd     kafkaproto.Offset // the lowest end in the ISR; may fall when the ISR or the rules change
	replicas   []replica
}

// Lead begins a leader epoch. If the leader is the only member of the ISR, the high watermark starts at its own end. Else it starts at the
// last one that the leader knew, and rises when the other members have fetched in this epoch, because their ends are unknown before.
func Lead(s Start) Leader {
	l := Leader{self: s.Self, epoch: s.Epoch, epochStart: s.Next, rules: s.Rules}
	l.setReplicas(s.Assignment)
	if s.Own != (Ends{}) {
		s.Positions = s.Own.buffered()
	}
	if own := l.find(s.Self); own != nil {
		own.positions = s.Positions
	}
	// The known high watermark may be above the log's end, after a crash that lost records that were not flushed. It may be below the log
	// start offset, because it is saved only from time to time. Between the two it is used even if the records are not flushed, because
	// consumers have seen them.
	l.high = max(min(s.KnownHighWatermark, kafkaproto.Offset(s.Positions.Queued)), s.LogStart)
	l.advance()
	return l
}

// Assign changes the replicas and the ISR within the epoch, and returns whether the high watermark rose.
func (l *Leader) Assign(a Assignment) bool {
	l.setReplicas(a)
	return l.advance()
}

// Configure changes the rules, and returns whether the high watermark rose. It never falls: visible records stay visible.
func (l *Leader) Configure(r Rules) bool {
	l.rules = r
	return l.advance()
}

// CountToo sets the replicas that count for the high watermark in addition to the ISR (ISR.CountedToo). They may be in the ISR already
// without this leader knowing it, or are about to join. They never count for min.insync.replicas. Each call replaces the earlier set, so
// the high watermark may rise; CountToo returns whether it did.
//
// When the ISR changes, call Assign first. Else a replica that has just joined would not count between the two calls.
func (l *Leader) CountToo(ids []int32) bool {
	for i := range l.replicas {
		r := &l.replicas[i]
		r.countsToo = slices.Contains(ids, r.id)
	}
	return l.advance()
}

// Forget resets the positions of a replica to unknown. It is called when the replica's broker has registered again, because its log may have
// become shorter.
func (l *Leader) Forget(id int32) {
	if r := l.find(id); r != nil && id != l.self {
		r.positions, r.start, r.offer = unknownPositions, kafkaproto.NoOffset, Offer{}
		l.isrEnd = l.lowestEnd(false)
	}
}

// ReportPositions records the positions of a replica, which may be the leader's own, and returns whether the high watermark rose. Reports
// may arrive out of order, so lower positions than the known ones are ignored. So are brokers that have no replica of the partition.
func (l *Leader) ReportPositions(id int32, p kafkaproto.Positions) bool {
	r := l.find(id)
	if r == nil {
		return false
	}
	known := r.positions
	r.positions = kafkaproto.Positions{
		Queued: max(known.Queued, p.Queued), InFile: max(known.InFile, p.InFile), Durable: max(known.Durable, p.Durable),
	}.Ordered()
	return (r.inSync || r.countsToo) && l.advance()
}

// ReportStart records the log start offset of a follower, and returns whether it is the first or the highest so far. After a follower
// has changed its session, two of its fetches may wait with different offsets. If every change counted, they would wake each other forever.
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

// LowWatermark returns the lowest log start offset among the leader (own) and the followers that are alive. No replica that may lead next
// has records below it. It is -1 until all of these followers have reported theirs in this epoch.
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
func (l *Leader) HighWatermark() kafkaproto.Offset { return l.high }

// Epoch is the leader epoch.
func (l *Leader) Epoch() kafkaproto.LeaderEpoch { return l.epoch }

// EpochStart returns the offset at which the epoch began: the log's end at that time.
func (l *Leader) EpochStart() kafkaproto.Offset { return l.epochStart }

// CaughtUp returns whether the high watermark has reached the start of the epoch. Until then consumers may have seen a higher one from an
// earlier leader, so ListOffsets can't answer "latest" (OFFSET_NOT_AVAILABLE, KIP-207). After a restart this also happens to a leader that
// is the only member of the ISR: the records that recovery finds at the end of the log count as flushed only after a sync.
func (l *Leader) CaughtUp() bool { return l.high >= l.epochStart || planted.Is(planted.LatestTooEarly) }

// Follows returns whether the broker has a replica of the partition and is not the leader.
func (l *Leader) Follows(id int32) bool { return id != l.self && l.find(id) != nil }

// End returns the leader's own end: the durable position if the topic is durable, else the one in the file.
func (l *Leader) End() kafkaproto.Offset {
	if own := l.find(l.self); own != nil {
		return l.endThatCounts(own.positions)
	}
	return kafkaproto.NoOffset
}

// Durable returns whether only flushed records count, on the leader and on the followers.
func (l *Leader) Durable() bool { return l.rules.Durable }

// endThatCounts applies the leader's rules to the positions of any replica.
func (l *Leader) endThatCounts(p kafkaproto.Positions) kafkaproto.Offset {
	if planted.Is(planted.HighFromWritten) {
		return kafkaproto.Offset(p.Queued)
	}
	return counted(p, l.rules.Durable)
}

func (l *Leader) find(id int32) *replica {
	for i := range l.replicas {
		if l.replicas[i].id == id {
			return &l.replicas[i]
		}
	}
	return nil
}

// setReplicas changes the replicas. Those that stay keep their ends.
func (l *Leader) setReplicas(a Assignment) {
	next := make([]replica, 0, len(a.Replicas))
	l.inSync = 0
	for _, id := range a.Replicas {
		r := replica{id: id, inSync: slices.Contains(a.ISR, id), positions: unknownPositions, start: kafkaproto.NoOffset}
		if known := l.find(id); known != nil {
			r.positions, r.countsToo, r.start, r.offer = known.positions, known.countsToo, known.start, known.offer
		}
		if r.inSync {
			l.inSync++
		}
		next = append(next, r)
	}
	l.replicas = next
}

// advance raises the high watermark to the lowest end among the ISR and the replicas of CountToo, and returns whether it rose. While the ISR
// has fewer members than min.insync.replicas, the high watermark does not move (KIP-966): records on so few replicas are not committed.
func (l *Leader) advance() bool {
	l.isrEnd = l.lowestEnd(false)
	to := l.lowestEnd(true)
	if to <= l.high || l.underMinInSync() {
		return false
	}
	l.high = to
	return true
}

// lowestEnd returns the lowest end in the ISR, and with more set among the replicas of CountToo as well. It is -1 if there are none, or if
// one of the ends is unknown.
func (l *Leader) lowestEnd(more bool) kafkaproto.Offset {
	lowest, found := kafkaproto.NoOffset, false
	for i := range l.replicas {
		r := &l.replicas[i]
		if !r.inSync && !(more && r.countsToo) {
			continue
		}
		if end := l.endThatCounts(r.positions); !found || end < lowest {
			lowest, found = end, true
		}
	}
	return lowest
}

func (l *Leader) underMinInSync() bool {
	return int(l.inSync) < min(l.rules.MinInSync, len(l.replicas))
}

package controller

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Under the flush policy "adaptive", a record may be committed before any replica has synced it (replication/adaptive.go). A partition's
// protectors are the replicas on which its leader relies for that. Only the leader replaces them, with AlterPartition: before it begins
// to rely on an ISR, and only when the whole ISR has synced all committed records. No election or reassignment removes one. So:
//
//   - A candidate that is not a protector has synced all committed records, as under "always".
//   - A protector that has crashed may lack the last of them, and any other protector may be the only one that has synced them.
//
// Kafka's rule for such a replica does not suit: it leaves the ELR, and when no candidate remains the last known leader is elected,
// whatever the other replicas have. Here it stays an unproven candidate (unproven.go). If the comparison has no other kind of candidate,
// it waits for all candidates and all protectors:
//
//	event                          leader  ISR      ELR    protectors
//	offset 99 is committed         1       [1 2 3]  []     [1 2 3]
//	3 syncs it, and shuts down     1       [1 2]    []     [1 2 3]
//	1 and 2 lose power, and 99     1       [1 2]    []     [1 2 3]
//	1 and 2 register and report    none    []       [1 2]  [1 2 3]
//	3 registers and reports        3       [3]      [1 2]  [1 2 3]     its log contains theirs
//
// Had 1 and 2 synced after 3 left, the leader would have cleared the protectors, and they would recover without 3.

func (p *Partition) isProtector(broker int32) bool { return slices.Contains(p.Protectors, broker) }

// checkProtectors checks those of a proposal. A reassignment allows no new ones, because it could not remove them when it is cancelled.
func (d *decision) checkProtectors(p *Partition, proposed []int32) error {
	if len(minus(proposed, p.Protectors)) == 0 {
		return nil
	}
	if d.level < FlushPolicyLevel || p.Moving() || !slices.Equal(proposed, p.ISR) {
		return kafkaproto.ErrInvalidRequest
	}
	return nil
}

// replaceProtectors changes a copy of a partition. A former protector in the ELR may not have synced all committed records, and nothing
// would show that after its crash, so it stops being eligible.
func (p *Partition) replaceProtectors(next []int32) {
	p.ELR = minus(p.ELR, minus(p.Protectors, next))
	p.Protectors = slices.Clone(next)
}

// removesProtector reports whether a reassignment must wait until the leader has cleared the protectors.
func (p *Partition) removesProtector() bool {
	return slices.ContainsFunc(p.Removing, p.isProtector) && !planted.Is(planted.ProtectorRemoved)
}

// ReliedOn returns the replicas of a leaderless partition that may have committed records which a crashed candidate had not synced. It
// returns nil if there is no such candidate. A stale candidate does not count, because it waits for all replicas anyway.
func (u UnprovenReplicas) ReliedOn(topic kafkaproto.TopicID, p *Partition) []int32 {
	unsynced := func(r int32) bool { return p.isProtector(r) && u.mark(topic, p, r) == markUnclean }
	if !slices.ContainsFunc(u.Of(topic, p), unsynced) || planted.Is(planted.UnsyncedReplicaTrusted) {
		return nil
	}
	return removeIf(p.Replicas, func(r int32) bool { return !p.isProtector(r) && !slices.Contains(p.candidates(), r) })
}

// awaitUnreadable notes whether a protector may have the last records but cannot lead with them: its directories are absent,
// or its log is the longest and has corrupt ranges. Only an operator may give those records up.
func (c *logComparison) awaitUnreadable(img *Image, corrupt []reportedLog) {
	for _, r := range c.reliedOn {
		if _, registered := img.Broker(r); registered && img.replicaEmpty(c.topic, c.partition, r) {
			c.unreadable = true
		}
	}
	best := c.bestReplicas()
	for _, l := range corrupt {
		shorter := func(other reportedLog) bool { return slices.Contains(best, other.broker) && l.extends(other) }
		if slices.Contains(c.reliedOn, l.broker) && slices.ContainsFunc(c.usable, shorter) {
			c.unreadable = true
		}
	}
}

// extends is contains for another log that may have lost its end. Retention runs on each replica by itself, so a lower log start offset
// must not disqualify the only log with the last records.
//
// If the other log has no record left to compare with, the longer one wins, because its high watermark proves nothing after a crash. It
// can have diverged only if a later leader has committed records and failed before it could replace the protectors. Those have
// then expired on the candidates (extendsCandidates).
func (l reportedLog) extends(other reportedLog) bool {
	l.Start = max(l.Start, other.Start)
	return l.End > other.End && l.contains(other)
}

// extendsCandidates reports whether a protector's log extends that of the best candidate. If all its records have expired, the other
// candidates that end at the same offset stand in for it.
func (c *logComparison) extendsCandidates(l, best reportedLog) bool {
	contradicts := func(other reportedLog) bool {
		return best.Start == best.End && other.End == best.End && !l.extends(other)
	}
	return slices.Contains(c.reliedOn, l.broker) && l.extends(best) && !slices.ContainsFunc(c.trusted, contradicts)
}

// PossibleLoss records the latest election of a partition in which every candidate had crashed with unsynced records. No replica can
// know whether any were lost.
type PossibleLoss struct {
	At   time.Time
	From kafkaproto.Offset // the end of the elected log; lost records had offsets from here on
}

var possibleLossCodec = fieldCodec[PossibleLoss]{
	format: func(l PossibleLoss) string { return fmt.Sprintf("%d %d", l.At.UnixMilli(), l.From) },
	parse: func(text string) (l PossibleLoss, ok bool) {
		var millis int64
		_, err := fmt.Sscanf(text, "%d %d", &millis, &l.From)
		l.At = time.UnixMilli(millis).UTC()
		return l, err == nil
	},
}

// PossibleLosses returns the records of a topic, by partition.
func (u UnprovenReplicas) PossibleLosses(topic kafkaproto.TopicID) map[kafkaproto.PartitionID]PossibleLoss {
	records := u.Image.Config(possibleLossConfig, topic.String())
	if len(records) == 0 {
		return nil
	}
	losses := make(map[kafkaproto.PartitionID]PossibleLoss, len(records))
	for key, text := range records {
		if id, err := strconv.Atoi(key); err == nil {
			losses[kafkaproto.PartitionID(id)] = possibleLossField.decode(text)
		}
	}
	return losses
}

// recordPossibleLoss is called with the winners of the comparison.
func (c *logComparison) recordPossibleLoss(d *decision, best []int32) {
	i := slices.IndexFunc(c.usable, func(l reportedLog) bool { return slices.Contains(best, l.broker) })
	if i >= 0 && c.reliedOn != nil {
		field := possibleLossField.withKey(strconv.Itoa(int(c.partition.ID)))
		d.emit(field.set(c.topic.String(), PossibleLoss{At: d.now, From: c.usable[i].End}))
	}
}

package controller

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Under the flush policy "adaptive", a replica that has crashed may lack its last committed records, which it had left to the other
// members of the ISR to protect (replication/adaptive.go). Kafka's rule for such a replica does not suit: it leaves the ELR, and when no
// candidate remains the last known leader is elected, whatever the other replicas have.
//
// So the replica stays an unproven candidate (unproven.go), and its mark lists the replicas that it has relied on. One candidate without
// such a mark has all committed records, and the ordinary comparison applies. If there is none, the comparison waits for all candidates
// and all listed replicas, because any one of them may be the only one that has synced a record. It need not be a candidate any more:
//
//	event                          leader  ISR      ELR
//	offset 99 is committed         1       [1 2 3]  []
//	3 syncs it, and shuts down     1       [1 2]    []
//	1 and 2 lose power, and 99     1       [1 2]    []
//	1 and 2 register and report    none    []       [1 2]  both marks list 3
//	3 registers and reports        3       [3]      [1 2]  its log contains theirs
//
// Had 1 and 2 synced after 3 left, they would have withdrawn their notes, and would recover without 3, as under "always".

// Unsynced describes the records that a crashed broker may have let count before it had synced them, under the flush policy "adaptive".
type Unsynced struct {
	Topics  []kafkaproto.TopicID
	Brokers []int32 // the members of the ISRs that protected them
}

// unsyncedPrefix begins the mark of such a replica. The IDs of the replicas that it has relied on follow, each after a space.
const unsyncedPrefix = "unsynced"

// minProtectingReplicas is the number of replicas below which no unsynced record counts.
const minProtectingReplicas = 3

func (m replicaMark) unsynced() bool { return strings.HasPrefix(string(m), unsyncedPrefix) }

func (m replicaMark) reliesOn(broker int32) bool {
	return slices.Contains(strings.Fields(string(m)), strconv.Itoa(int(broker)))
}

var replicaMarkCodec = fieldCodec[replicaMark]{
	format: func(m replicaMark) string { return string(m) },
	parse: func(text string) (replicaMark, bool) {
		m := replicaMark(text)
		return m, m.unproven() || m == markWitness
	},
}

// mark returns the mark of a replica in one of u.Topics, which would otherwise get ordinary. A stale replica waits for all others anyway.
func (u Unsynced) mark(p *Partition, ordinary replicaMark) replicaMark {
	if ordinary != markUnclean || len(p.Replicas) < minProtectingReplicas || planted.Is(planted.UnsyncedReplicaTrusted) {
		return ordinary
	}
	mark := unsyncedPrefix
	for _, r := range p.Replicas {
		if slices.Contains(u.Brokers, r) {
			mark += " " + strconv.Itoa(int(r))
		}
	}
	return replicaMark(mark)
}

// ReliedOn returns the replicas of a leaderless partition that may have committed records which a crashed candidate had not synced. It
// returns nil if there is no such candidate.
func (u UnprovenReplicas) ReliedOn(topic kafkaproto.TopicID, p *Partition) []int32 {
	var marks []replicaMark
	for _, r := range u.Of(topic, p) {
		if m := u.mark(topic, p, r); m.unsynced() {
			marks = append(marks, m)
		}
	}
	if marks == nil {
		return nil
	}
	return removeIf(p.Replicas, func(r int32) bool {
		return !slices.Contains(p.candidates(), r) && !slices.ContainsFunc(marks, func(m replicaMark) bool { return m.reliesOn(r) })
	})
}

// extends is contains for another log that may have lost its end. Retention runs on each replica by itself, so a lower log start offset
// must not disqualify the only log with the last records. If the other log has no record to compare with, l must have committed up to it.
func (l reportedLog) extends(other reportedLog) bool {
	l.Start = max(l.Start, other.Start)
	return l.End > other.End && l.contains(other) && (other.Start < other.End || l.HighWatermark >= other.End)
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
	if i >= 0 && len(c.reliedOn) >= minProtectingReplicas {
		field := possibleLossField.withKey(strconv.Itoa(int(c.partition.ID)))
		d.emit(field.set(c.topic.String(), PossibleLoss{At: d.now, From: c.usable[i].End}))
	}
}

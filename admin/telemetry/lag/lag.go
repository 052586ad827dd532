// Package lag measures the consumer lag of the groups that this node coordinates, and keeps their diagnosis (internal/health/diagnosis).
// Every 5 s, the Sampler reads the assignments, the committed offsets and the partitions' end offsets: local ones directly, and others with
// one ListOffsets request per leader (with the tagged field kafkaproto.TagUnreadFrom). Metrics, health and the commands all read its last
// Sample.
//
// Read sampler.go first, then diagnose.go. query.go and shares.go send the requests, and coordinators.go handles coordinators that do not
// respond. run.go schedules the samples, and peers.go exchanges diagnoses with other nodes.
package lag

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/kafkaproto"
)

// Sample is an immutable snapshot of consumer lag.
type Sample struct {
	At     time.Time
	Groups []Group // by name
	// Incomplete is set if a coordinator was loading or did not respond.
	Incomplete bool
	// Skipped counts the groups with members that have no diagnosis because of Options.MemoryBytes.
	Skipped int
}

// Group is a group with its member count and committed offsets.
type Group struct {
	Name, Type, State string
	Members           int
	Topics            []Topic // by name; without topics that do not exist any more
	Diagnosis         *diagnosis.Diagnosis
	// Rebalances is the generation or group epoch.
	Rebalances int32

	// others are the partitions that count for the diagnosis but not for the lag: those without a committed offset, and those of a share
	// group. Their Committed is the position that was looked up.
	others []Topic
}

// Topic has the partitions of a topic for which a group has committed offsets.
type Topic struct {
	Name       string
	Partitions []Partition // by number
	// Uncommitted is the number of the topic's other partitions. Their lag is unknown, because it depends on auto.offset.reset.
	Uncommitted int
}

// Partition is a group's position and lag in a partition.
type Partition struct {
	ID        kafkaproto.PartitionID
	Committed kafkaproto.Offset
	End       kafkaproto.Offset    // the high watermark; -1 if its leader did not respond, and then the next two mean nothing unless Stale is set
	Records   int64                // unread records, excluding transaction markers and aborted records
	Since     kafkaproto.Timestamp // of the first unread record, but not before its arrival; -1 if there is none
	// Stale means that Records and Since are from an earlier sample with the same committed offset. The lag can only have grown since, and
	// is unchanged if the partition is offline.
	Stale bool

	uncommitted     bool
	positionUnknown bool  // the share coordinator has not responded
	completed       int32 // see diagnosis.Partition
	commitTime      kafkaproto.Timestamp
	log             diagnosis.Log
	arrival         arrival
}

// arrival bounds the age of unread records, whose timestamps may be old event times.
type arrival struct {
	after kafkaproto.Timestamp // all unread records have arrived after this time
	// The log ended at the offset end at the time at, which is 0 if that is not known.
	end kafkaproto.Offset
	at  kafkaproto.Timestamp
}

// boundAge raises Since to the last time at which the log had only records that the group has consumed by now.
func (p *Partition) boundAge(now time.Time) {
	if !p.Known() {
		return
	}
	a, at := &p.arrival, kafkaproto.Timestamp(now.UnixMilli())
	switch {
	case p.Records == 0:
		*a = arrival{after: at, end: p.End, at: at}
	case a.at == 0 || p.Committed >= a.end:
		*a = arrival{after: a.at, end: p.End, at: at}
	}
	if p.Records > 0 && p.Since >= 0 {
		p.Since = max(p.Since, a.after)
	}
}

// Known reports whether the leader returned the partition's end offset.
func (p *Partition) Known() bool { return p.End >= 0 }

// Behind is the age of the first unread record. A record from a clock that is ahead has no age.
func (p *Partition) Behind(now time.Time) time.Duration {
	if p.Since < 0 {
		return 0
	}
	return max(now.Sub(time.UnixMilli(int64(p.Since))), 0)
}

// Sum returns the lag of a topic: all unread records, the largest age of one, and the sum of the committed offsets. known is false if no
// partition's lag is known or stale.
func (t *Topic) Sum(now time.Time) (records int64, behind time.Duration, committed int64, known bool) {
	for i := range t.Partitions {
		p := &t.Partitions[i]
		committed += int64(p.Committed)
		if p.Known() || p.Stale {
			records, behind, known = records+p.Records, max(behind, p.Behind(now)), true
		}
	}
	return records, behind, committed, known
}

// Group finds a group.
func (s *Sample) Group(name string) *Group {
	if i, ok := slices.BinarySearchFunc(s.Groups, name, func(g Group, name string) int { return cmp.Compare(g.Name, name) }); ok {
		return &s.Groups[i]
	}
	return nil
}

func (g *Group) topic(name string) *Topic {
	if g == nil {
		return nil
	}
	return findTopic(g.Topics, name)
}

func (g *Group) otherTopic(name string) *Topic {
	if g == nil {
		return nil
	}
	return findTopic(g.others, name)
}

func findTopic(topics []Topic, name string) *Topic {
	if i, ok := slices.BinarySearchFunc(topics, name, func(t Topic, name string) int { return cmp.Compare(t.Name, name) }); ok {
		return &topics[i]
	}
	return nil
}

func (t *Topic) partition(id kafkaproto.PartitionID) *Partition {
	if t == nil {
		return nil
	}
	if i, ok := slices.BinarySearchFunc(t.Partitions, id, func(p Partition, id kafkaproto.PartitionID) int { return cmp.Compare(p.ID, id) }); ok {
		return &t.Partitions[i]
	}
	return nil
}

// Package lag measures the consumer lag of the groups that this node coordinates, in records and as the age of the first unread record.
// Every 5 s, the Sampler reads the committed offsets and the partitions' end offsets: local ones directly, and others with one ListOffsets
// request per leader (with the tagged field kafkaproto.TagUnreadFrom). It keeps only the last Sample, which package telemetry exports.
//
// Read sampler.go first; query.go sends the requests, and coordinators.go handles coordinators that do not respond.
package lag

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Sample is an immutable snapshot of consumer lag.
type Sample struct {
	At     time.Time
	Groups []Group // by name
}

// Group is a group with its member count and committed offsets.
type Group struct {
	Name, Type, State string
	Members           int
	Topics            []Topic // by name; without topics that do not exist any more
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
	Records   int64                // unread records, excluding transaction markers
	Since     kafkaproto.Timestamp // of the first unread record, -1 if there is none
	// Stale means that Records and Since are from an earlier sample with the same committed offset. The lag can only have grown since, and
	// is unchanged if the partition is offline.
	Stale bool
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
	if i, ok := slices.BinarySearchFunc(g.Topics, name, func(t Topic, name string) int { return cmp.Compare(t.Name, name) }); ok {
		return &g.Topics[i]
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

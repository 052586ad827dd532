// Package lag measures the consumer lag of the groups that this node coordinates, and diagnoses them (docs/consumers.md). Every 5 s, the Sampler
// reads the assignments, the committed offsets and the partitions' end offsets: local ones directly, and others with one ListOffsets
// request per leader (with the tagged field kafkaproto.TagBacklog). Metrics, health and the commands all read its last Sample.
//
// It does not guess what an application intends. Waits are lower bounds, measured between samples on the monotonic clock. Record
// timestamps only give the time lag, and say when retention can remove a record.
//
// Read sampler.go first. log.go has what is known of a partition, partition.go a group's position in it, and group.go the states and the two
// rules that warn. build.go starts a sample from the last one, and report.go describes a group on request. coordinators.go, shares.go and
// query.go send the requests. run.go schedules the samples, and peers.go gets reports from other nodes.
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
	// Incomplete is set if a coordinator was loading or did not respond.
	Incomplete bool

	logs map[kafkaproto.TopicID][]Log // of the topics of all groups
}

// Group finds a group.
func (s *Sample) Group(name string) *Group {
	if i, ok := slices.BinarySearchFunc(s.Groups, name, func(g Group, name string) int { return cmp.Compare(g.Name, name) }); ok {
		return &s.Groups[i]
	}
	return nil
}

package consumer

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/internal/machine"
)

// Each write function in this file writes a record, and applies it immediately.

func (g *Group) writeSubscription(s *machine.Step, id string, x *subscription) *member {
	g.log.Write(s, subscriptionKey, x.fields, id)
	g.setSubscription(id, x)
	return g.members[id]
}

func (g *Group) writeEpoch(s *machine.Step, epoch int32, hash uint64) {
	g.epoch, g.hash = epoch, hash
	x := epochs.Epoch{Epoch: epoch, Number: int64(hash)}
	g.log.Write(s, GroupKey, x.Fields)
}

func (g *Group) writeTarget(s *machine.Step, mb *member, target assign.Partitions) {
	g.log.Write(s, targetMemberKey, epochs.PartitionFields(&target), mb.id)
	g.setTarget(mb.id, target, true)
}

// writeTargetEpoch writes the record that completes a new target assignment. at is the time of the assignment in Unix
// milliseconds, or 0 if no assignor ran.
func (g *Group) writeTargetEpoch(s *machine.Step, epoch int32, at int64) {
	g.targetEpoch, g.targetAt = epoch, at
	x := epochs.Epoch{Epoch: epoch, Number: at}
	g.log.Write(s, targetKey, x.Fields)
}

func (g *Group) writeCurrent(s *machine.Step, mb *member, x *current) {
	g.log.Write(s, currentKey, x.fields, mb.id)
	g.setCurrent(mb.id, x, true)
}

// writeRemoval removes a member, and stops its timers.
func (g *Group) writeRemoval(s *machine.Step, mb *member) {
	mb.stopTimers(s)
	for _, r := range g.memberTombstones(mb) {
		s.Record(r)
	}
	g.removeMember(mb.id)
}

func (g *membership) memberTombstones(mb *member) []machine.Record {
	return []machine.Record{g.log.Tombstone(currentKey, mb.id), g.log.Tombstone(targetMemberKey, mb.id), g.log.Tombstone(subscriptionKey, mb.id)}
}

// Records returns the records that remain of the group after compaction, in the order in which Kafka writes them.
func (g *membership) Records() []machine.Record {
	var s machine.Step
	for _, mb := range g.order {
		g.log.Write(&s, subscriptionKey, mb.subscription.fields, mb.id)
	}
	for _, text := range slices.Sorted(maps.Keys(g.patterns)) {
		if m := g.patterns[text].matches; m != nil {
			g.log.Write(&s, patternKey, m.fields, text)
		}
	}
	epoch, target := epochs.Epoch{Epoch: g.epoch, Number: int64(g.hash)}, epochs.Epoch{Epoch: g.targetEpoch, Number: g.targetAt}
	g.log.Write(&s, GroupKey, epoch.Fields)
	for _, mb := range g.order {
		if mb.hasTarget {
			g.log.Write(&s, targetMemberKey, epochs.PartitionFields(&mb.target), mb.id)
		}
	}
	g.log.Write(&s, targetKey, target.Fields)
	for _, mb := range g.order {
		g.log.Write(&s, currentKey, mb.current.fields, mb.id)
	}
	return s.End().Records
}

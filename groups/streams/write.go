package streams

import (
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
)

// Each write function in this file writes a record, and applies it immediately.

func (g *Group) writeDescription(s *machine.Step, id string, x *description) *member {
	g.log.Write(s, descriptionKey, x.fields, id)
	g.setDescription(id, x)
	return g.members[id]
}

// writeTopology writes a topology. t points into a request, so the group keeps a copy that is decoded from the record.
func (g *Group) writeTopology(s *machine.Step, t *Topology) error {
	value := format.Value(t.fields)
	var kept Topology
	if err := format.ReadValue(value, kept.fields); err != nil {
		return err
	}
	s.Record(machine.Record{Key: format.Key(topologyKey, g.id), Value: value})
	g.setTopology(&kept)
	return nil
}

func (g *Group) writeEpoch(s *machine.Step, x groupEpoch) {
	g.groupEpoch = x
	g.log.Write(s, GroupKey, x.fields)
}

func (g *Group) writeTarget(s *machine.Step, mb *member, target Tasks) {
	g.log.Write(s, targetMemberKey, target.fields, mb.id)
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
	for _, version := range []int16{currentKey, targetMemberKey, descriptionKey} {
		s.Record(g.log.Tombstone(version, mb.id))
	}
	g.removeMember(mb.id)
}

// Records returns the records that remain of the group after compaction, in the order in which Kafka writes them.
func (g *membership) Records() []machine.Record {
	var s machine.Step
	for _, mb := range g.order {
		g.log.Write(&s, descriptionKey, mb.description.fields, mb.id)
	}
	if g.topology != nil {
		g.log.Write(&s, topologyKey, g.topology.fields)
	}
	g.log.Write(&s, GroupKey, g.groupEpoch.fields)
	for _, mb := range g.order {
		if mb.hasTarget {
			g.log.Write(&s, targetMemberKey, mb.target.fields, mb.id)
		}
	}
	target := epochs.Epoch{Epoch: g.targetEpoch, Number: g.targetAt}
	g.log.Write(&s, targetKey, target.Fields)
	for _, mb := range g.order {
		g.log.Write(&s, currentKey, mb.current.fields, mb.id)
	}
	return s.End().Records
}

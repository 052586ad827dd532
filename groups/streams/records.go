package streams

import (
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/epochs"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
)

// Key versions, which identify the record types. The comments name Kafka's records.
const (
	GroupKey        = 17 // StreamsGroupMetadata; its tombstone deletes the group
	descriptionKey  = 19 // StreamsGroupMemberMetadata
	targetKey       = 20 // StreamsGroupTargetAssignmentMetadata
	targetMemberKey = 21 // StreamsGroupTargetAssignmentMember
	currentKey      = 22 // StreamsGroupCurrentMemberAssignment
	topologyKey     = 23
)

// Owns reports whether a key version belongs to a streams group record.
func Owns(version int16) bool {
	return version == GroupKey || version >= descriptionKey && version <= topologyKey
}

// groupEpoch is the value of the group metadata record.
type groupEpoch struct {
	epoch     int32  // increases when members, the topology, topics or configs change
	hash      uint64 // metadata hash of the required topics
	validated int32  // the topology epoch if all its topics are valid, otherwise -1
	configs   []Pair // assignment configs, sorted
	// described and undescribed are the topology epochs whose descriptions a Kafka plugin has stored and rejected,
	// respectively. This package only preserves them.
	described, undescribed int32
}

func newGroupEpoch(epoch int32) groupEpoch {
	return groupEpoch{epoch: epoch, validated: epochs.None, described: epochs.None, undescribed: epochs.None}
}

func (x *groupEpoch) fields(c *format.Coder) {
	hash := int64(x.hash)
	c.Int32(&x.epoch)
	c.Int64(&hash)
	x.hash = uint64(hash)
	epoch := func(number uint32, v *int32) format.Tag {
		return format.Tag{Number: number, Set: *v != epochs.None, Fields: func(c *format.Coder) { c.Int32(v) }}
	}
	c.Tags(epoch(0, &x.validated),
		format.Tag{Number: 1, Set: len(x.configs) > 0, Fields: func(c *format.Coder) { format.Array(c, &x.configs, pairFields) }},
		epoch(2, &x.described), epoch(3, &x.undescribed))
}

// description is the metadata that a member reports about itself.
type description struct {
	instance         *string
	rack             *string
	clientID         string
	clientHost       string
	rebalanceTimeout int32 // in milliseconds
	topologyEpoch    int32
	process          string
	endpoint         *Endpoint
	tags             []Pair // sorted
}

func (x *description) fields(c *format.Coder) {
	c.NullableString(&x.instance)
	c.NullableString(&x.rack)
	c.String(&x.clientID)
	c.String(&x.clientHost)
	c.Int32(&x.rebalanceTimeout)
	c.Int32(&x.topologyEpoch)
	c.String(&x.process)
	hasEndpoint := x.endpoint != nil
	if c.Present(&hasEndpoint); hasEndpoint {
		if x.endpoint == nil {
			x.endpoint = &Endpoint{}
		}
		port := int16(x.endpoint.Port)
		c.String(&x.endpoint.Host)
		c.Int16(&port)
		c.Tags()
		x.endpoint.Port = uint16(port)
	}
	format.Array(c, &x.tags, pairFields)
	c.Tags()
}

// equal reports whether two descriptions would produce the same record.
func (x *description) equal(y *description) bool {
	return x.equalForAssignment(y) && equalPtr(x.instance, y.instance) && x.clientID == y.clientID && x.clientHost == y.clientHost && x.rebalanceTimeout == y.rebalanceTimeout &&
		equalPtr(x.endpoint, y.endpoint)
}

// equalForAssignment reports whether the fields on which an assignment may depend are equal.
func (x *description) equalForAssignment(y *description) bool {
	return x.topologyEpoch == y.topologyEpoch && equalPtr(x.rack, y.rack) && slices.Equal(x.tags, y.tags) && x.process == y.process
}

func equalPtr[T comparable](a, b *T) bool { return a == b || a != nil && b != nil && *a == *b }

// current is a member's current assignment and reconciliation state.
type current struct {
	epoch          int32
	previous       int32 // the previous member epoch
	state          memberState
	assigned       Tasks
	revoking       Tasks                 // pending revocation: still owned by the member
	assignedEpochs map[assign.Task]int32 // epoch in which each active task was assigned
}

// memberState is a member's reconciliation state (see reconcile.go). Other values come from later Kafka versions.
type memberState int8

const (
	stable     memberState = 0
	unrevoked  memberState = 1 // it must revoke tasks before it reaches the assignment epoch
	unreleased memberState = 2 // it waits for other members to release tasks
)

func (x *current) equal(y *current) bool {
	return x.epoch == y.epoch && x.previous == y.previous && x.state == y.state && x.assigned.equal(&y.assigned) && x.revoking.equal(&y.revoking) &&
		maps.Equal(x.assignedEpochs, y.assignedEpochs)
}

func (x *current) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.previous)
	c.Int8((*int8)(&x.state))
	if c.Reads() {
		x.assignedEpochs = map[assign.Task]int32{}
	}
	for _, ts := range []*Tasks{&x.assigned, &x.revoking} {
		x.activeFields(c, &ts.Active)
		taskFields(c, &ts.Standby)
		taskFields(c, &ts.Warmup)
	}
	c.Tags()
}

// subtopologyTasks is the form in which records store the tasks of one subtopology.
type subtopologyTasks struct {
	subtopology string
	partitions  []int32
	epochs      []int32
}

func bySubtopology(ts assign.Tasks) (out []subtopologyTasks) {
	for _, t := range ts {
		if n := len(out); n == 0 || out[n-1].subtopology != t.Subtopology {
			out = append(out, subtopologyTasks{subtopology: t.Subtopology})
		}
		last := &out[len(out)-1]
		last.partitions = append(last.partitions, t.Partition)
	}
	return out
}

func taskFields(c *format.Coder, ts *assign.Tasks) {
	list := bySubtopology(*ts)
	format.Array(c, &list, func(c *format.Coder, x *subtopologyTasks) {
		c.String(&x.subtopology)
		format.Array(c, &x.partitions, (*format.Coder).Int32)
		c.Tags()
	})
	if c.Reads() {
		*ts = flattenTasks(list)
	}
}

func flattenTasks(list []subtopologyTasks) assign.Tasks {
	var ts []assign.Task
	for _, x := range list {
		for _, p := range x.partitions {
			ts = append(ts, assign.Task{Subtopology: x.subtopology, Partition: p})
		}
	}
	return assign.NewTasks(ts)
}

// activeFields is like taskFields, but also codes the epoch in which each task was assigned. Older records have none,
// so the member epoch is used instead.
func (x *current) activeFields(c *format.Coder, ts *assign.Tasks) {
	list := bySubtopology(*ts)
	for i := range list {
		for _, p := range list[i].partitions {
			list[i].epochs = append(list[i].epochs, x.assignedEpochs[assign.Task{Subtopology: list[i].subtopology, Partition: p}])
		}
	}
	format.Array(c, &list, func(c *format.Coder, t *subtopologyTasks) {
		c.String(&t.subtopology)
		format.Array(c, &t.partitions, (*format.Coder).Int32)
		c.Tags(format.Tag{Number: 0, Set: len(t.epochs) > 0, Fields: func(c *format.Coder) { format.Array(c, &t.epochs, (*format.Coder).Int32) }})
	})
	if !c.Reads() {
		return
	}
	*ts = flattenTasks(list)
	for _, t := range list {
		for i, p := range t.partitions {
			epoch := max(x.epoch, 0)
			if len(t.epochs) == len(t.partitions) {
				epoch = t.epochs[i]
			}
			x.assignedEpochs[assign.Task{Subtopology: t.subtopology, Partition: p}] = epoch
		}
	}
}

func (t *Tasks) fields(c *format.Coder) {
	taskFields(c, &t.Active)
	taskFields(c, &t.Standby)
	taskFields(c, &t.Warmup)
	c.Tags()
}

// replay decodes and applies a record. It tolerates any order of records, and missing ones, because the log may be
// partly compacted.
func (g *membership) replay(r machine.Record) error {
	e, err := epochs.Open(r)
	if err != nil {
		return err
	}
	switch e.Version {
	case GroupKey:
		if x := newGroupEpoch(0); e.Read(x.fields) {
			g.groupEpoch = x
		}
	case topologyKey:
		var x Topology
		switch {
		case r.Value == nil:
			g.setTopology(nil)
		case e.Read(x.fields):
			g.setTopology(&x)
		}
	case descriptionKey:
		var x description
		switch {
		case r.Value == nil:
			g.removeMember(e.Name)
		case e.Read(x.fields):
			g.setDescription(strings.Clone(e.Name), &x)
		}
	case targetKey:
		if x := (epochs.Epoch{Epoch: epochs.None}); e.Read(x.Fields) {
			g.targetEpoch, g.targetAt = x.Epoch, x.Number
		}
	case targetMemberKey:
		var x Tasks
		if e.Read(x.fields) {
			g.setTarget(strings.Clone(e.Name), x, r.Value != nil)
		}
	case currentKey:
		x := current{epoch: epochs.Left, previous: epochs.Left}
		if e.Read(x.fields) {
			g.setCurrent(strings.Clone(e.Name), &x, r.Value != nil)
		}
	}
	return e.Err
}
